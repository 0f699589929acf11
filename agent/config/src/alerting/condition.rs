//! Checks conditions and names of time zones.
//!
//! The alerting file and the API share these checks. cluster-core evaluates conditions and schedules.

use cluster_core::{
    alerting::{Condition, VARIABLES, is_time_zone},
    any_error::AnyError,
    ledger::Over,
    limits::CONDITION_BYTES,
};

/// Why a condition is refused. The message follows the condition's place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConditionError {
    #[error("the condition is empty; write one like \"{like}\", or remove it")]
    Empty { like: &'static str },
    #[error("the condition has {bytes} bytes; shorten it to at most {CONDITION_BYTES}")]
    TooLong { bytes: usize },
    #[error(
        "the condition is wrong: \"{name}\" isn't known; write alert, or labels.{name}; there are {}",
        VARIABLES.join(", ")
    )]
    UnknownName { name: String },
    /// The text is from the compiler of conditions.
    #[error("the condition is wrong: {0}")]
    Invalid(String),
}

impl From<AnyError> for ConditionError {
    fn from(why: AnyError) -> Self {
        Self::Invalid(why.to_string())
    }
}

/// This build has no time zone with this name. The message follows the time zone's place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "there is no time zone \"{}\"; name one like \"Asia/Shanghai\" or \"UTC\"",
    holdfast_notify::text::cut(.0, 40).escape_debug()
)]
pub struct UnknownTimeZone(String);

/// Checks a condition over an alert.
///
/// # Errors
/// The condition is invalid.
pub fn check_condition(text: &str) -> Result<(), ConditionError> {
    check_size(text, "severity >= warning")?;
    let condition = Condition::compile(text)?;
    if let Some(name) = condition.unknown_name(text) {
        return Err(ConditionError::UnknownName { name });
    }
    Ok(condition.check_expressions()?)
}

/// Checks a rule's condition, which is over nodes or workloads.
///
/// # Errors
/// The condition is invalid.
pub fn check_rule_condition(text: &str, over: Over) -> Result<(), ConditionError> {
    let like = match over {
        Over::Nodes => "memory_percent > 90",
        Over::Workloads => "running < desired",
    };
    check_size(text, like)?;
    Ok(Condition::of_rule(text, over)?.check_expressions()?)
}

fn check_size(text: &str, like: &'static str) -> Result<(), ConditionError> {
    if text.trim().is_empty() {
        return Err(ConditionError::Empty { like });
    }
    if text.len() > CONDITION_BYTES {
        return Err(ConditionError::TooLong { bytes: text.len() });
    }
    Ok(())
}

/// Checks the name of a time zone against the ones in this build, so that every host gives the same result.
///
/// # Errors
/// There is no such time zone.
pub fn check_timezone(name: &str) -> Result<(), UnknownTimeZone> {
    if is_time_zone(name) { Ok(()) } else { Err(UnknownTimeZone(name.to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_conditions_are_refused() {
        assert_eq!(check_condition("severity >= warning"), Ok(()));
        assert!(
            check_condition("severity == info && node.matches('n(')")
                .unwrap_err()
                .to_string()
                .contains("unclosed group")
        );
        assert!(check_condition(" \n").unwrap_err().to_string().contains("empty"));
        assert!(
            check_condition("alart == 'NodeDead'").unwrap_err().to_string().contains("\"alart\" isn't known")
        );
        assert!(
            check_condition(&"x".repeat(CONDITION_BYTES + 1)).unwrap_err().to_string().contains("2049 bytes")
        );
    }

    #[test]
    fn rule_conditions_have_variables_of_their_own() {
        assert_eq!(check_rule_condition("memory_percent > 90", Over::Nodes), Ok(()));
        assert_eq!(check_rule_condition("running < desired", Over::Workloads), Ok(()));
        let wrong = |text: &str, over| check_rule_condition(text, over).unwrap_err().to_string();
        assert!(wrong("severity >= warning", Over::Nodes).contains("isn't known; there are name, zone"));
        assert!(wrong("load_percent > 90", Over::Workloads).contains("\"load_percent\" isn't known"));
        assert!(wrong("", Over::Workloads).contains("write one like \"running < desired\""));
    }

    #[test]
    fn time_zones_are_known_by_their_names() {
        for good in ["UTC", "Asia/Shanghai", "Europe/Berlin"] {
            assert_eq!(check_timezone(good), Ok(()));
        }
        for wrong in ["", "Mars/Base", "+08:00"] {
            assert!(
                check_timezone(wrong).unwrap_err().to_string().starts_with("there is no time zone"),
                "{wrong}"
            );
        }
    }
}
