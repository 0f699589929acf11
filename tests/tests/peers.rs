//! Tests the real agent with third-party programs. A test whose program isn't installed is ignored, with the reason, or
//! fails with `CI=true`.

#[path = "peers/alertmanager.rs"]
mod alertmanager;
#[path = "peers/balancers.rs"]
mod balancers;
#[path = "peers/dashboard.rs"]
mod dashboard;
#[path = "peers/export.rs"]
mod export;
#[path = "peers/fencing.rs"]
mod fencing;
#[path = "peers/import.rs"]
mod import;
#[path = "peers/link.rs"]
mod link;
#[path = "peers/mail.rs"]
mod mail;
#[path = "peers/monitoring.rs"]
mod monitoring;
#[path = "peers/opensearch.rs"]
mod opensearch;
#[path = "peers/package.rs"]
mod package;
#[path = "peers/paging.rs"]
mod paging;
#[path = "peers/prometheus.rs"]
mod prometheus;
#[path = "peers/reflection.rs"]
mod reflection;
#[path = "peers/smpp.rs"]
mod smpp;
#[path = "peers/zabbix.rs"]
mod zabbix;
#[path = "peers/zabbix_server.rs"]
mod zabbix_server;

use holdfast_tests::lab::{Lab, LabError, Plan, stamp};
use libtest_mimic::{Arguments, Trial};
use std::process::ExitCode;

fn main() -> ExitCode {
    stamp::run_if_asked();
    let mut arguments = Arguments::from_args();
    // Several tests at once would slow each other down.
    arguments.test_threads = Some(1);
    let trials = vec![
        Trial::ignorable_test("python_reads_the_status_by_reflection", reflection::reads_the_status),
        Trial::ignorable_test(
            "postfix_accepts_mails_over_starttls_and_implicit_tls",
            mail::both_kinds_of_tls,
        ),
        Trial::ignorable_test("refused_mails_and_wrong_certificates_are_reported", mail::refusals),
        Trial::ignorable_test("a_resolved_mail_is_threaded_under_the_firing_one", mail::threads),
        Trial::ignorable_test(
            "alertmanager_shows_firing_alerts_and_drops_resolved_ones",
            alertmanager::shows_firing_alerts,
        ),
        Trial::ignorable_test(
            "alertmanager_checks_the_password_and_its_certificate_is_checked",
            alertmanager::checks_credentials,
        ),
        Trial::ignorable_test(
            "an_imported_configuration_notifies_the_same_receivers",
            import::notifies_the_same_receivers,
        ),
        Trial::ignorable_test("amtool_routes_as_the_imported_file_does", import::routes_as_amtool),
        Trial::ignorable_test("paging_requests_match_those_of_alertmanager", paging::requests_match),
        Trial::ignorable_test(
            "alerts_that_prometheus_sends_to_three_agents_are_notified_once",
            prometheus::notifies_once,
        ),
        Trial::ignorable_test("balancers_follow_a_workload_and_lose_no_request", balancers::lose_no_request),
        Trial::ignorable_test("a_browser_follows_a_failure", dashboard::follows_a_failure),
        Trial::ignorable_test("promtool_accepts_the_rules_and_the_configuration", monitoring::promtool),
        Trial::ignorable_test(
            "prometheus_nagios_and_icinga_show_a_lost_host_and_its_return",
            monitoring::show_a_lost_host,
        ),
        Trial::ignorable_test("an_smsc_accepts_texts_in_both_alphabets", smpp::accepts_texts),
        Trial::ignorable_test("a_fence_agent_tells_the_power", fencing::asks_a_fence_agent),
        Trial::ignorable_test("zabbix_stores_the_value", zabbix::stores_the_value),
        Trial::ignorable_test(
            "zabbix_discovers_a_cluster_and_shows_a_lost_host",
            zabbix_server::shows_a_lost_host,
        ),
        Trial::ignorable_test(
            "a_link_opened_with_curl_acknowledges_and_ends_escalations",
            link::acknowledges,
        ),
        Trial::ignorable_test("log_systems_take_events_and_output", export::real_receivers),
        Trial::ignorable_test("opensearch_gets_each_line_once", opensearch::gets_each_line_once),
        Trial::test("the_next_leader_continues_the_exports", export::next_leader_continues),
        Trial::test("bad_receivers_hold_up_nothing", export::bad_receivers_hold_up_nothing),
        Trial::ignorable_test(
            "a_debian_package_is_installed_upgraded_and_purged",
            package::installs_upgrades_and_purges,
        ),
    ];
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// Founds a cluster of one agent with this alerting configuration.
fn cluster(alerts: &str) -> Result<Lab, LabError> {
    let mut lab = Lab::new(Plan { hosts: 1, expect: 1, namespaces: false })?;
    lab.found()?;
    lab.apply_alerts(0, alerts)?;
    Ok(lab)
}

/// Founds a cluster of one agent with this text at the end of its file.
fn cluster_with(text: &str) -> Result<Lab, LabError> {
    let mut lab = Lab::new(Plan { hosts: 1, expect: 1, namespaces: false })?;
    export::add_exports(&lab, 0, text)?;
    lab.found()?;
    Ok(lab)
}

/// Checks that `alert test` fails, and that its error contains all of `says`.
fn refused(lab: &Lab, channel: &str, says: &[&str]) -> Result<(), LabError> {
    let done = lab.cli(0, &["alert", "test", channel])?;
    if done.code == Some(1) && says.iter().all(|word| done.stderr.contains(word)) {
        return Ok(());
    }
    Err(LabError::Failed(format!("{channel} should have been refused with {says:?}, not {done:?}")))
}

fn check(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), LabError> {
    if holds { Ok(()) } else { Err(LabError::Failed(otherwise())) }
}
