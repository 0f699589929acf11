//! Prints the answers of commands that change something, with their `action`: whether they have changed anything.

use super::{
    error::CliError,
    error_json, json,
    session::{Session, print},
    text::{or_dash, word},
};
use clap::Args;
use holdfast_proto::v1::PlanAction;

/// Follows the text of a command that found nothing to do.
const UNCHANGED: &str = "This was already the case; the cluster is unchanged.\n";

#[derive(Clone, Copy, Debug, Args, PartialEq, Eq)]
pub struct IfExists {
    /// Succeed if it is gone already
    #[arg(long)]
    pub if_exists: bool,
}

impl IfExists {
    /// Whether the error only says that the object is gone, and that is no failure.
    pub fn excuses(self, error: &CliError) -> bool {
        self.if_exists && error_json::code(error) == "not_found"
    }
}

impl Session {
    /// As [`Session::answer`], for a message that has no action of its own.
    pub fn changed<M: json::Public>(
        &self,
        message: &M,
        action: PlanAction,
        text: impl FnOnce(&M) -> String,
    ) -> Result<(), CliError> {
        if self.json() {
            return print(&format!("{}\n", json::object_with(message, "action", name(action).as_deref())));
        }
        print(&with_note(text(message), action))
    }

    /// As [`Session::done`], with the action.
    pub fn acted(&self, action: PlanAction, sentence: &str) -> Result<(), CliError> {
        if self.json() { print_alone(action) } else { print(&with_note(format!("{sentence}\n"), action)) }
    }

    /// The answer of `--if-exists` if there is nothing to remove.
    pub fn absent(&self, kind: &str, name: &str) -> Result<(), CliError> {
        if self.json() {
            return print_alone(PlanAction::Unchanged);
        }
        print(&format!("There is no {kind} {}; the cluster is unchanged.\n", or_dash(name)))
    }
}

pub fn with_note(text: String, action: PlanAction) -> String {
    if action == PlanAction::Unchanged { text + UNCHANGED } else { text }
}

fn print_alone(action: PlanAction) -> Result<(), CliError> {
    print(&format!("{:#}\n", serde_json::json!({ "action": name(action) })))
}

/// `None` for an action of a later release.
fn name(action: PlanAction) -> Option<String> {
    (action != PlanAction::Unspecified).then(|| word(action.as_str_name(), "PLAN_ACTION"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Node;
    use serde_json::Value;

    #[test]
    fn the_action_stands_beside_the_fields_of_the_message() {
        let node = Node { name: "n1".into(), ..Node::default() };
        for (action, expected) in
            [(PlanAction::Unchanged, "unchanged".into()), (PlanAction::Unspecified, Value::Null)]
        {
            let mut wanted: Value = json::object(&node).parse().unwrap();
            wanted["action"] = expected;
            assert_eq!(
                json::object_with(&node, "action", name(action).as_deref()).parse::<Value>().unwrap(),
                wanted
            );
        }
    }
}
