//! Finds the files of the engine's volumes, and creates the external volumes that a host lacks.

use crate::error::{Error, has_status};
use bollard::{
    Docker,
    models::{Volume, VolumeCreateRequest},
};
use holdfast_compose::project::VolumeOptions;
use std::path::PathBuf;

/// `None` if the engine mounts the files from elsewhere. It does that only while a container runs, so the volume's own
/// directory would look empty.
pub fn directory_of(volume: &Volume) -> Option<PathBuf> {
    let option = |name: &str| volume.options.get(name).map_or("", String::as_str);
    let is_bind = option("o").split(',').any(|option| option.ends_with("bind"));
    match option("device") {
        _ if volume.driver != "local" => None,
        "" => Some(volume.mountpoint.clone().into()),
        device => is_bind.then(|| device.into()),
    }
}

/// A volume that exists stays as it is.
pub async fn provide(docker: &Docker, name: &str, options: &VolumeOptions) -> Result<(), Error> {
    match docker.inspect_volume(name).await {
        Err(error) if has_status(&error, 404) => {
            let driver_opts = Some(options.clone().into_iter().collect());
            let volume = VolumeCreateRequest {
                name: Some(name.to_owned()),
                driver_opts,
                ..VolumeCreateRequest::default()
            };
            Ok(docker.create_volume(volume).await.map(drop)?)
        }
        found => Ok(found.map(drop)?),
    }
}

/// Whether the engine has chosen this name.
pub fn is_anonymous(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_a_bound_volume_are_in_its_device() {
        let directory = |driver: &str, options: &[(&str, &str)]| {
            let options =
                options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            directory_of(&Volume {
                driver: driver.to_owned(),
                mountpoint: "/own".to_owned(),
                options,
                ..Volume::default()
            })
        };
        assert_eq!(directory("local", &[]), Some("/own".into()));
        assert_eq!(directory("local", &[("o", "rw,bind"), ("device", "/disk")]), Some("/disk".into()));
        assert_eq!(directory("local", &[("o", "addr=nas"), ("device", ":/export")]), None);
        assert_eq!(directory("rclone", &[]), None);
    }
}
