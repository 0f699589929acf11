//! Finds the timers and cron jobs that work with the data of the examined services.

use super::{Doubt, Error, Survey, Tie, Timer, paths, unit::Unit};
use crate::{
    packages::Packages,
    service::{Service, lists},
};
use holdfast_common::{mounts, user::User};
use holdfast_systemd::Definition;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

const CERTBOT_TIMERS: &str = "certbot.timer certbot-renew.timer snap.certbot.renew.timer";
const DATABASE_CLIENTS: &str = "mariadb mariadb-dump mysql mysqldump pg_dump pg_dumpall psql redis-cli wp";
const CRON_FILES: &str = "/etc/crontab /etc/cron.d /etc/cron.hourly /etc/cron.daily /etc/cron.weekly /etc/cron.monthly /var/spool/cron";

/// Returns the files of the added timers that no package provides.
pub async fn add(
    survey: &mut Survey,
    requested: &[&String],
    units: &[Unit],
    packages: &mut Packages,
) -> Result<BTreeSet<PathBuf>, Error> {
    let mut names: BTreeSet<String> = holdfast_systemd::active_units("*.timer").await?.into_iter().collect();
    names.extend(requested.iter().map(|name| (*name).clone()));
    let mut staying = BTreeSet::new();
    for name in names {
        let is_requested = requested.contains(&&name);
        let is_certbot = lists(CERTBOT_TIMERS, &name);
        let own_files =
            holdfast_systemd::unit_paths(&name).into_iter().filter(|path| paths::is_local_file(path));
        let own_files: Vec<PathBuf> = own_files.collect();
        // The timers of the distribution care for their own host.
        if !is_requested && !is_certbot && own_files.is_empty() {
            continue;
        }
        let definition = match holdfast_systemd::definition(&name).await {
            Ok(definition) => definition,
            Err(error) if is_requested => return Err(error.into()),
            Err(error) => {
                survey.doubts.push(Doubt::UnusableTimer { unit: name, why: error.to_string() });
                continue;
            }
        };
        let mut text = text_of_job(&definition);
        if is_certbot {
            text.push_str(paths::CERTIFICATES);
        }
        let tie = if is_requested { Some(Tie::Requested) } else { tie(&text, &definition, survey, units) };
        let Some(tie) = tie else {
            survey.doubts.extend((!is_certbot).then_some(Doubt::OtherTimer(name)));
            continue;
        };
        let files = paths::paths_in(&text).into_iter().chain([definition.unit_file.clone()]).chain(own_files);
        staying.extend(files.filter(|path| paths::is_local_file(path)));
        let service = Service::of_definition(&name, definition);
        survey
            .packages
            .extend(packages.of(service.packaged_files()).await.unwrap_or_default().packages.into_keys());
        survey.timers.push(Timer { unit: name, tie });
    }
    for (file, _) in CRON_FILES.split(' ').flat_map(|top| paths::walk(Path::new(top))) {
        let text = with_scripts(paths::text_of(&file));
        // The job of PHP's package only removes old sessions.
        if let Some(uses) =
            used_directory(&text, survey, units).filter(|uses| uses != Path::new(paths::PHP_SESSIONS))
        {
            survey.doubts.push(Doubt::CronJob { file, uses });
        }
    }
    Ok(staying)
}

fn text_of_job(definition: &Definition) -> String {
    let directory = definition.working_directory.iter().map(|path| path.display().to_string());
    let words: Vec<String> =
        definition.programs.iter().chain(&definition.arguments).cloned().chain(directory).collect();
    with_scripts(words.join("\n"))
}

/// Appends the scripts that the text names, unless they are the distribution's. Ends with a line break.
fn with_scripts(text: String) -> String {
    let is_local = |path: &PathBuf| {
        path.starts_with("/usr/local") || !(path.starts_with("/usr") || path.starts_with("/etc"))
    };
    let files = paths::paths_in(&text).into_iter().map(|path| mounts::resolve(&path)).filter(is_local);
    let scripts = files.filter(|path| !path.starts_with("/proc") && !path.starts_with("/sys"));
    let scripts = scripts.map(|path| paths::text_of(&path)).filter(|script| script.starts_with("#!"));
    [text].into_iter().chain(scripts).map(|part| part + "\n").collect()
}

fn tie(text: &str, definition: &Definition, survey: &Survey, units: &[Unit]) -> Option<Tie> {
    let is_shared = |name: &&String| {
        User::find(name).is_some_and(|user| units.iter().any(|unit| unit.usage.users.contains(&user.uid)))
    };
    let has_client =
        || paths::words(text).any(|word| lists(DATABASE_CLIENTS, word.rsplit('/').next().unwrap_or(word)));
    used_directory(text, survey, units)
        .map(Tie::Uses)
        .or_else(|| definition.user.as_ref().filter(is_shared).cloned().map(Tie::RunsAs))
        .or_else(|| has_client().then_some(Tie::UsesDatabase))
}

fn used_directory(text: &str, survey: &Survey, units: &[Unit]) -> Option<PathBuf> {
    paths::paths_in(text).iter().map(|path| mounts::resolve(path)).find_map(|path| {
        let mut applications = units.iter().flat_map(|unit| &unit.applications);
        let moving = survey.directory_with(&path).map(|directory| &directory.path);
        moving.or_else(|| applications.find(|application| path.starts_with(application))).cloned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::{Directory, Member, Reason};

    #[test]
    fn a_job_is_tied_to_the_group_by_what_its_script_uses() {
        let script = tempfile::NamedTempFile::new().unwrap();
        let directories = vec![Directory { reason: Reason::Written, path: "/srv/shop".into() }];
        let survey =
            Survey { members: vec![Member { directories, ..Member::default() }], ..Survey::default() };
        let definition =
            Definition { programs: vec![script.path().display().to_string()], ..Definition::default() };
        for (command, expected) in [
            ("rm /srv/shop/cache/*", Some(Tie::Uses("/srv/shop".into()))),
            ("/usr/bin/mysqldump shop", Some(Tie::UsesDatabase)),
            ("fstrim /srv # not /srv/shop", None),
        ] {
            std::fs::write(script.path(), format!("#!/bin/sh\n{command}\n")).unwrap();
            assert_eq!(tie(&text_of_job(&definition), &definition, &survey, &[]), expected, "{command}");
        }
    }
}
