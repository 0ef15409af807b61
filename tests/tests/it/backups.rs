//! Backups and restores through the server: under writers and kills, into other clusters, in S3.

use tests::binary;

use crate::clients::python;

fn run(script: &str, arguments: &[String]) {
    let server = binary("cnosdb").display().to_string();
    print!("{}", python(&format!("backups/{script}"), &[&[server], arguments].concat()));
}

/// `CNOSDB_BACKUPS` sets how many are taken, `CNOSDB_BACKUP_SEED` when which node is killed.
#[test]
fn backups_under_writers_and_kills_hold_what_was_acknowledged_at_their_moment() {
    let set = |name: &str, usual: &str| std::env::var(name).unwrap_or_else(|_| usual.to_owned());
    run("moments.py", &[set("CNOSDB_BACKUPS", "2"), set("CNOSDB_BACKUP_SEED", "1")]);
}

#[test]
fn a_backup_of_one_node_is_restored_on_three_with_its_users_and_rights() {
    run("whole.py", &[]);
}

#[test]
fn a_tenant_gets_no_secret_of_another_and_its_folder_goes_only_by_cascade() {
    run("tenants.py", &[]);
}

#[test]
fn restores_and_dumps_bring_back_policies_alerts_and_instances_and_pause_what_affects_others() {
    run("complete.py", &[]);
}

#[test]
fn a_backup_in_s3_is_whole_or_absent_whatever_the_store_does() {
    run("s3.py", &[]);
}

#[test]
fn an_encrypted_backup_is_unreadable_without_its_key_and_refused_if_changed() {
    run("encrypted.py", &[]);
}

#[test]
fn stores_of_the_clouds_get_the_requests_and_credentials_that_they_need() {
    run("clouds.py", &[]);
}

#[test]
fn a_log_in_a_store_restores_to_a_time_and_feeds_a_standby_that_takes_over() {
    let on_minio = std::env::var_os("CNOSDB_MINIO").is_some();
    crate::guarantees::run_script(
        "recovery.py",
        if on_minio { &["InBucket"] } else { &["Recovery", "Switch", "Identity"] },
    );
}

#[test]
fn readers_go_on_after_a_switch_and_a_trial_cluster_leaves_its_original_alone() {
    crate::guarantees::run_script("switches.py", &["Quick"]);
}
