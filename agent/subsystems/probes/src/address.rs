//! Checks that this host has the address that its agent announces.

use crate::{Finding, NodeProbe};
use futures::FutureExt as _;
use holdfast_node::own_address::Announced;
use std::time::Duration;

const NAME: &str = "address";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(1),
    hangs: "The agent is overloaded.",
    run: |context| async move { vec![judge(&context.identity.address.announced())] }.boxed(),
};

fn judge(announced: &Announced) -> Finding {
    let address = &announced.address;
    if announced.is_missing {
        let advice = match announced.is_chosen {
            true => "Check the cable and DHCP. The agent announces a new address by itself.",
            false => "Check the cable and DHCP, or correct listen.grpc and restart the agent.",
        };
        return Finding::failed(NAME, format!("This host has lost the address of {address}."), advice);
    }
    match announced.is_chosen {
        true => Finding::ok(NAME, format!("The agent has chosen to announce {address}.")),
        false => Finding::ok(NAME, format!("The agent announces {address}, as its settings say.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    #[test]
    fn a_lost_address_fails() {
        let announced = Announced { address: "10.0.0.5:7400".into(), ..Announced::default() };
        assert_eq!(judge(&announced).outcome, Outcome::Ok);
        let lost = judge(&Announced { is_missing: true, ..announced });
        assert!(lost.outcome == Outcome::Failed && lost.advice.unwrap().contains("listen.grpc"));
    }
}
