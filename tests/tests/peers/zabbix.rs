//! Sends values to a real Zabbix proxy, including some that it refuses.

use super::{check, cluster, refused};
use holdfast_tests::{lab::wait::wait_until, peers::zabbix::Proxy};
use libtest_mimic::Failed;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The proxy writes to its database once a second.
const KEPT_WITHIN: Duration = Duration::from_secs(20);

pub fn stores_the_value() -> Result<(), Failed> {
    let mut proxy = Proxy::start()?;
    let channel = |name: &str, host: &str, key: &str| {
        format!(
            "[channel.{name}]\ntype = \"zabbix\"\nserver = \"127.0.0.1:{}\"\nhost = \"{host}\"\nkey = \
             \"{key}\"\nlanguage = \"zh\"\n",
            proxy.port
        )
    };
    let lab = cluster(
        &(channel("good", "holdfast", "holdfast.alert")
            + &channel("no_host", "elsewhere", "holdfast.alert")
            + &channel("no_item", "holdfast", "elsewhere.alert")
            + &channel("not_ours", "holdfast", "others.alert")),
    )?;

    let asked_at = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    lab.ask(0, &["alert", "test", "good"])?;
    refused(&lab, "no_host", &["processed: 0; failed: 1", "host elsewhere"])?;
    refused(&lab, "no_item", &["processed: 0; failed: 1", "elsewhere.alert"])?;
    refused(&lab, "not_ours", &["processed: 0; failed: 1", "others.alert"])?;
    let kept = wait_until("the proxy to keep the value", KEPT_WITHIN, || {
        let kept = proxy.values().map_err(|e| e.to_string())?;
        if kept.len() < 2 { Err(format!("{kept:?}")) } else { Ok(kept) }
    })?;
    // The test sends a firing and a resolved message.
    check(kept.len() == 2 && kept[0]["key_"] == "holdfast.alert", || format!("{kept:?}"))?;
    let value = kept[0]["value"].as_str().unwrap_or_default();
    let title = "[告警] 测试 Test: 渠道 good 的测试 (lab)\n";
    check(value.starts_with(title) && value.contains("开始于"), || format!("\"{value}\" was kept"))?;
    let clock = kept[0]["clock"].as_u64().unwrap_or_default();
    check(clock.abs_diff(asked_at) <= 20, || format!("sent at {asked_at}, kept as of {clock}"))?;

    proxy.stop();
    refused(&lab, "good", &["can't be reached"])?;
    Ok(())
}
