//! Tests the real agent with third-party programs: `cargo test --workspace --test peers -- --ignored`.
//!
//! The tests run side by side, as far as their lanes allow. `--test-threads 1` runs them one after the other.
//!
//! `.ci/run` skips a test named `SUBJECT::…` while the files of that subject are unchanged: see `.ci/subjects`.

#[path = "peers/alertmanager.rs"]
mod alertmanager;
#[path = "peers/balancers.rs"]
mod balancers;
#[path = "peers/cloud.rs"]
mod cloud;
#[path = "peers/dashboard.rs"]
mod dashboard;
#[path = "peers/export.rs"]
mod export;
#[path = "peers/fencing.rs"]
mod fencing;
#[path = "peers/import.rs"]
mod import;
#[path = "peers/lane.rs"]
mod lane;
#[path = "peers/link.rs"]
mod link;
#[path = "../../agent/run/systemd/tests/machine/mod.rs"]
mod machine;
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
#[path = "peers/tutorial/mod.rs"]
mod tutorial;
#[path = "peers/zabbix.rs"]
mod zabbix;
#[path = "peers/zabbix_server.rs"]
mod zabbix_server;

use holdfast_tests::{
    lab::{Lab, LabError, Plan, network, stamp},
    peers::{self, installed},
};
use holdfast_tiers::on_request;
use lane::{HEAVY, LIGHT, Lane};
use libtest_mimic::{Arguments, Failed};
use std::process::ExitCode;

struct Case {
    name: &'static str,
    /// Completes the sentence "It needs …".
    needs: &'static str,
    /// Why this machine can't run the test, if it can't.
    missing: fn() -> Option<String>,
    lane: &'static Lane,
    run: fn() -> Result<(), Failed>,
}

static CASES: &[Case] = &[
    Case {
        name: "python_reads_the_status_by_reflection",
        needs: "Python with grpcio",
        missing: reflection::missing,
        lane: &LIGHT,
        run: reflection::reads_the_status,
    },
    Case {
        name: "mail::postfix_accepts_mails_over_starttls_and_implicit_tls",
        needs: "root, Postfix and Dovecot",
        missing: peers::mail::missing,
        lane: &LIGHT,
        run: mail::both_kinds_of_tls,
    },
    Case {
        name: "mail::refused_mails_and_wrong_certificates_are_reported",
        needs: "root, Postfix and Dovecot",
        missing: peers::mail::missing,
        lane: &LIGHT,
        run: mail::refusals,
    },
    Case {
        name: "mail::a_resolved_mail_is_threaded_under_the_firing_one",
        needs: "root, Postfix and Dovecot",
        missing: peers::mail::missing,
        lane: &LIGHT,
        run: mail::threads,
    },
    Case {
        name: "monitoring::alertmanager_shows_firing_alerts_and_drops_resolved_ones",
        needs: "Alertmanager",
        missing: peers::alertmanager::missing,
        lane: &LIGHT,
        run: alertmanager::shows_firing_alerts,
    },
    Case {
        name: "monitoring::alertmanager_checks_the_password_and_its_certificate_is_checked",
        needs: "Alertmanager",
        missing: peers::alertmanager::missing,
        lane: &LIGHT,
        run: alertmanager::checks_credentials,
    },
    Case {
        name: "monitoring::an_imported_configuration_notifies_the_same_receivers",
        needs: "Alertmanager",
        missing: peers::alertmanager::missing,
        lane: &LIGHT,
        run: import::notifies_the_same_receivers,
    },
    Case {
        name: "monitoring::amtool_routes_as_the_imported_file_does",
        needs: "amtool",
        missing: || installed::missing(&[("amtool", "prometheus-alertmanager")]),
        lane: &LIGHT,
        run: import::routes_as_amtool,
    },
    Case {
        name: "monitoring::paging_requests_match_those_of_alertmanager",
        needs: "Alertmanager",
        missing: peers::alertmanager::missing,
        lane: &LIGHT,
        run: paging::requests_match,
    },
    Case {
        name: "monitoring::alerts_that_prometheus_sends_to_three_agents_are_notified_once",
        needs: "Prometheus",
        missing: peers::prometheus::missing,
        lane: &LIGHT,
        run: prometheus::notifies_once,
    },
    Case {
        name: "balancers_follow_a_workload_and_lose_no_request",
        needs: "root, HAProxy, nginx, Caddy and Traefik",
        missing: balancers::missing,
        lane: &HEAVY,
        run: balancers::lose_no_request,
    },
    Case {
        name: "an_address_moves_by_a_route_of_ec2",
        needs: "root, curl and moto",
        missing: cloud::missing,
        lane: &LIGHT,
        run: cloud::moves_a_route,
    },
    Case {
        name: "a_browser_follows_a_failure",
        needs: "root, Chromium and Playwright",
        missing: dashboard::missing,
        lane: &HEAVY,
        run: dashboard::follows_a_failure,
    },
    Case {
        name: "monitoring::promtool_accepts_the_rules_and_the_configuration",
        needs: "promtool",
        missing: || installed::missing(&[("promtool", "prometheus")]),
        lane: &LIGHT,
        run: monitoring::promtool,
    },
    Case {
        name: "monitoring::prometheus_nagios_and_icinga_show_a_lost_host_and_its_return",
        needs: "root, Prometheus, Nagios, Icinga and restic",
        missing: monitoring::missing,
        lane: &HEAVY,
        run: monitoring::show_a_lost_host,
    },
    Case {
        name: "an_smsc_accepts_texts_in_both_alphabets",
        needs: "Perl with Net::SMPP",
        missing: peers::smpp::missing,
        lane: &LIGHT,
        run: smpp::accepts_texts,
    },
    Case {
        name: "a_fence_agent_tells_the_power",
        needs: "fence_dummy",
        missing: || installed::missing(&[("fence_dummy", "fence-agents")]),
        lane: &LIGHT,
        run: fencing::asks_a_fence_agent,
    },
    Case {
        name: "monitoring::zabbix_stores_the_value",
        needs: "a Zabbix proxy",
        missing: peers::zabbix::missing,
        lane: &LIGHT,
        run: zabbix::stores_the_value,
    },
    Case {
        name: "monitoring::zabbix_discovers_a_cluster_and_shows_a_lost_host",
        needs: "root, a Zabbix server and PostgreSQL",
        missing: zabbix_server::missing,
        lane: &HEAVY,
        run: zabbix_server::shows_a_lost_host,
    },
    Case {
        name: "a_link_opened_with_curl_acknowledges_and_ends_escalations",
        needs: "curl",
        missing: || installed::missing(&[("curl", "curl")]),
        lane: &LIGHT,
        run: link::acknowledges,
    },
    Case {
        name: "logs::log_systems_take_events_and_output",
        needs: "root, syslog-ng, journald, rotel and Node.js",
        missing: peers::export::missing,
        lane: &LIGHT,
        run: export::real_receivers,
    },
    Case {
        name: "logs::opensearch_gets_each_line_once",
        needs: "OpenSearch",
        missing: peers::opensearch::missing,
        lane: &HEAVY,
        run: opensearch::gets_each_line_once,
    },
    Case {
        name: "the_next_leader_continues_the_exports",
        needs: "python3",
        missing: peers::export::missing_for_stand_ins,
        lane: &LIGHT,
        run: export::next_leader_continues,
    },
    Case {
        name: "bad_receivers_hold_up_nothing",
        needs: "python3",
        missing: peers::export::missing_for_stand_ins,
        lane: &LIGHT,
        run: export::bad_receivers_hold_up_nothing,
    },
    Case {
        name: "a_debian_package_is_installed_upgraded_and_purged",
        needs: "root and debootstrap",
        missing: package::missing,
        lane: &HEAVY,
        run: package::installs_upgrades_and_purges,
    },
    Case {
        name: "the_version_and_the_files_of_a_package_follow_its_source",
        needs: "Git and dpkg",
        missing: || installed::missing(&[("git", "git"), ("dpkg", "dpkg")]),
        lane: &LIGHT,
        run: package::follows_its_source,
    },
    Case {
        name: "the_tutorial_works_as_it_is_written",
        needs: "root and debootstrap",
        missing: package::missing,
        lane: &HEAVY,
        run: tutorial::follow,
    },
    Case {
        name: "slow::an_existing_server_is_protected_as_the_guide_says",
        needs: "root and debootstrap",
        missing: package::missing,
        lane: &HEAVY,
        run: tutorial::protect_an_existing_server,
    },
];

fn main() -> ExitCode {
    stamp::run_if_asked();
    let mut arguments = Arguments::from_args();
    // The lanes limit the load. Each test has a thread, so that one that waits for its lane doesn't block the other lane.
    arguments.test_threads.get_or_insert(CASES.len());
    let trial = |case: &'static Case| {
        on_request(&arguments, case.name, case.needs, case.missing, move || {
            let _place = case.lane.enter();
            (case.run)()
        })
    };
    libtest_mimic::run(&arguments, CASES.iter().map(trial).collect()).exit_code()
}

/// What this machine lacks for a lab with a network namespace for each host, if anything.
fn missing_for_namespaces() -> Option<String> {
    network::missing().map(|missing| missing.to_string())
}

/// Founds a cluster of one agent with this alerting configuration.
fn cluster(alerts: &str) -> Result<Lab, LabError> {
    let mut lab = Lab::new(Plan::on_loopback(1))?;
    lab.found()?;
    lab.apply_alerts(0, alerts)?;
    Ok(lab)
}

/// Founds a cluster of one agent with this text at the end of its file.
fn cluster_with(text: &str) -> Result<Lab, LabError> {
    let mut lab = Lab::new(Plan::on_loopback(1))?;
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
