//! Backups and restores with the real restic, on temporary directories and on an S3 server of this machine.
//!
//! `restic data COMMAND` is `holdfast data COMMAND`, so that tests can kill it or run it as another user.

// Clippy takes only functions with `#[test]` for tests.
#![allow(clippy::unwrap_used)]

mod damage;
mod failures;
mod files;
mod generations;
mod last;
mod locks;
mod owners;
mod passwords;
mod postgres;
mod records;
mod s3;
mod site;
mod starts;
mod streams;

use holdfast_tiers::on_request;
use libtest_mimic::{Arguments, Trial};
use std::{path::Path, process::ExitCode};

/// Tests that need the same.
struct Group {
    /// Completes the sentence "It needs …".
    needs: &'static str,
    /// Why this machine can't run the tests, if it can't.
    missing: fn() -> Option<String>,
    tests: &'static [(&'static str, fn())],
}

const GROUPS: &[Group] = &[
    Group {
        needs: "root, restic and FUSE",
        missing: || missing_root().or_else(missing_restic).or_else(missing_fuse),
        tests: &[("a_hanging_file_system_delays_a_stop_for_seconds", last::a_hanging_file_system)],
    },
    Group {
        needs: "restic",
        missing: missing_restic,
        tests: &[
            ("a_hanging_store_delays_a_stop_for_seconds", last::a_hanging_store),
            (
                "backups_continue_until_the_password_is_changed",
                passwords::backups_continue_until_the_password_is_changed,
            ),
            ("everything_about_files_survives", files::everything_about_files_survives),
            ("a_live_directory_can_change", files::a_live_directory_can_change),
            ("a_large_tree_costs_few_calls_for_each_file", files::a_large_tree_costs_few_calls_for_each_file),
            ("the_newest_generation_is_restored", generations::the_newest_generation_is_restored),
            ("data_without_a_record_is_kept_unless_others_went_on", generations::data_without_a_record),
            ("snapshots_of_another_cluster_are_left_alone", generations::another_clusters_snapshots),
            ("only_snapshots_of_this_instance_are_removed", generations::only_own_snapshots_are_removed),
            ("two_nodes_can_create_a_repository_at_once", generations::two_nodes_at_once),
            ("known_data_is_kept_or_put_back", starts::known_data_is_kept_or_put_back),
            ("a_directory_without_its_record_keeps_its_data", records::a_directory_keeps_its_data),
            ("a_directory_that_release_0_4_started_keeps_its_data", records::after_a_start_by_release_0_4),
            ("a_new_agent_recognises_the_source_of_a_snapshot", records::with_a_new_data_dir),
            ("a_refused_directory_is_not_saved", records::a_refused_directory_is_not_saved),
            ("an_ordered_restore_is_not_repeated", records::an_ordered_restore_is_not_repeated),
            ("only_a_new_volume_gets_a_snapshot", records::only_a_volume_that_never_served_gets_a_snapshot),
            ("a_replaced_disk_is_noticed", starts::a_replaced_disk_is_noticed),
            (
                "a_new_host_with_the_name_of_the_last_one_restores",
                starts::a_new_host_with_the_name_of_the_last_one_restores,
            ),
            ("the_store_must_have_the_newest_snapshot", starts::the_store_must_have_the_newest_snapshot),
            (
                "a_store_without_the_newest_snapshot_gets_no_other",
                starts::nothing_is_written_to_a_store_without_the_newest_snapshot,
            ),
            (
                "the_last_snapshot_goes_to_the_present_store",
                last::the_last_snapshot_goes_to_the_present_store,
            ),
            ("an_interrupted_backup_is_finished_first", last::an_interrupted_backup_is_finished_first),
            ("a_snapshot_is_as_old_as_its_dump", last::a_snapshot_is_as_old_as_its_dump),
            (
                "the_last_snapshot_has_writes_to_mapped_files",
                last::the_last_snapshot_has_writes_to_mapped_files,
            ),
            (
                "a_dump_is_saved_and_found_in_a_former_store",
                last::a_dump_is_saved_and_found_in_a_former_store,
            ),
            ("an_older_snapshot_needs_consent", starts::an_older_snapshot_needs_consent),
            ("the_last_snapshot_is_recorded", last::the_last_snapshot_is_recorded),
            ("data_left_behind_is_saved_and_kept", last::data_left_behind_is_saved_and_kept),
            ("a_killed_restore_leaves_nothing", failures::a_killed_restore_leaves_nothing),
            ("damaged_data_is_skipped_only_with_consent", damage::damaged_data_is_skipped_only_with_consent),
            ("an_unreadable_repository_is_not_empty", damage::an_unreadable_repository_is_not_empty),
            ("errors_name_the_cause", failures::errors_name_the_cause),
            ("a_damaged_snapshot_is_passed_over", failures::a_damaged_snapshot_is_passed_over),
            ("an_unreadable_file_is_an_error", failures::an_unreadable_file_is_an_error),
            (
                "the_cause_of_an_unexplained_error_is_found",
                failures::the_cause_of_an_unexplained_error_is_found,
            ),
            ("hooks_surround_the_snapshot", failures::hooks_surround_the_snapshot),
        ],
    },
    Group {
        needs: "root and restic",
        missing: || missing_root().or_else(missing_restic),
        tests: &[
            ("a_mount_point_is_restored_in_place", files::a_mount_point_is_restored_in_place),
            ("file_systems_inside_the_data_stay_mounted", files::mounts_inside_stay),
            ("extended_attributes_arent_needed", files::extended_attributes_arent_needed),
            ("a_disk_that_isnt_mounted_is_noticed", starts::a_disk_that_isnt_mounted_is_noticed),
            ("a_store_that_cant_be_written_can_be_read", last::a_store_that_cant_be_written),
            ("a_dead_hosts_lock_is_removed", locks::a_dead_hosts_lock_is_removed),
            ("a_killed_backups_lock_is_removed", locks::a_killed_backups_lock_is_removed),
            ("owners_are_restored_by_name", owners::owners_are_restored_by_name),
            ("only_root_enters_a_replaced_copy", owners::only_root_enters_a_replaced_copy),
            ("a_database_is_restored_from_both_formats", streams::a_database_is_restored_from_both_formats),
            (
                "a_failed_stream_leaves_no_snapshot_and_no_lock",
                streams::a_failed_stream_leaves_no_snapshot_and_no_lock,
            ),
            (
                "a_killed_stream_leaves_no_snapshot_and_no_lock",
                streams::a_killed_stream_leaves_no_snapshot_and_no_lock,
            ),
            ("a_living_lock_stays", locks::a_living_lock_stays),
            ("a_full_disk_is_noticed_first", failures::a_full_disk_is_noticed_first),
            ("files_of_another_user_survive", files::files_of_another_user_survive),
            ("hooks_run_as_the_workloads_user", failures::hooks_run_as_the_workloads_user),
        ],
    },
    Group {
        needs: "restic and moto",
        missing: || missing_restic().or_else(missing_moto),
        tests: &[("an_s3_store_works", s3::an_s3_store_works)],
    },
    Group {
        needs: "root, restic and moto",
        missing: || missing_root().or_else(missing_restic).or_else(missing_moto),
        tests: &[("a_dead_hosts_lock_in_s3_is_removed", s3::a_dead_hosts_lock_in_s3_is_removed)],
    },
];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    if let [_, data, command] = arguments.as_slice()
        && data == "data"
    {
        return holdfast_backup::main(command, |_| Err(std::io::ErrorKind::Unsupported.into()));
    }
    let arguments = Arguments::from_args();
    let mut trials = vec![Trial::test("only_a_restored_copy_replaces_the_database", || {
        postgres::only_a_restored_copy_replaces_the_database();
        Ok(())
    })];
    for group in GROUPS {
        for &(name, test) in group.tests {
            trials.push(on_request(&arguments, name, group.needs, group.missing, move || {
                test();
                Ok(())
            }));
        }
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn missing_restic() -> Option<String> {
    holdfast_backup::available().err().map(|why| why.to_string())
}

fn missing_root() -> Option<String> {
    (!site::is_root())
        .then(|| "only root can mount file systems, and change owners or the host name".to_owned())
}

fn missing_fuse() -> Option<String> {
    (!Path::new("/dev/fuse").exists()).then(|| "/dev/fuse doesn't exist".to_owned())
}

fn missing_moto() -> Option<String> {
    s3::python().err()
}
