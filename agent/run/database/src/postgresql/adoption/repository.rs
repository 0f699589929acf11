//! Compares the data on a host with the repository of its archive. The file that has adopted a database also recovers it.

use super::{Beginning, Findings};
use crate::{
    postgresql::{
        control::Control,
        distribution::is_untouched,
        error::{Error, Result},
        files::GENERATION,
        host::Host,
        pgbackrest::{Fault, Repository, catalogue::Catalogue},
        wal::Segment,
        work::Runner,
    },
    protocol::{Orders, RepositoryAccess},
};

pub fn compare(host: &Host, orders: &Orders, access: Option<&RepositoryAccess>, findings: &mut Findings) {
    match find_beginning(host, orders, access) {
        Ok(beginning) => findings.beginning = Some(beginning),
        // A secret that was just set may still be on its way to this host.
        Err(error @ Error::Archive(Fault::Password(_))) => findings.warn(error.to_string()),
        Err(error) => findings.refuse(error.to_string()),
    }
}

fn find_beginning(host: &Host, orders: &Orders, access: Option<&RepositoryAccess>) -> Result<Beginning> {
    let Some(archive) = &orders.spec.archive else { return Ok(Beginning::Adoption) };
    let catalogue =
        Catalogue::read(&Repository::of_archive(host, archive, access)?, None, &Runner::default())?;
    let is_managed = || host.path.join(GENERATION).try_exists().map_err(Error::file(&host.path));
    if !orders.takes_over || catalogue.newest_backup().is_none() || is_managed()? {
        return Ok(Beginning::Adoption);
    }
    let continues_archive = |control: Control| {
        catalogue.is_continued_by(
            control.system,
            Segment { start: control.checkpoint, timeline: control.timeline },
        )
    };
    if Control::read(host).is_ok_and(continues_archive) {
        Ok(Beginning::Adoption)
    } else if is_untouched(&host.path) {
        Ok(Beginning::Restore)
    } else {
        Err(Fault::NotTheArchivedData(host.path.clone()).into())
    }
}
