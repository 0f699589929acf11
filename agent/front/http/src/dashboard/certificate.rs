//! The certificate of `[web]`. Its files are read again when they change: certificates of public authorities last for
//! weeks. Files that can't be used keep no agent from running.

use cluster_core::text::{Text, catalogue::status};
use holdfast_common::clock;
use holdfast_transport::tls::{Tls, TlsError};
use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};
use tokio::sync::watch;

const LOOKS_EVERY: Duration = Duration::from_secs(60);
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

type Times = [Option<SystemTime>; 2];

pub struct Certificate {
    cert: PathBuf,
    key: PathBuf,
    /// The agent's certificate, which takes the place of one that could never be used.
    own: Option<Tls>,
    /// `None` if there is neither.
    tls: Option<Tls>,
    /// When the files that are in use were changed. `None` if they can't be used.
    used: Option<Times>,
    /// A sentence while the files can't be used.
    trouble: watch::Sender<Option<Text>>,
}

impl Certificate {
    #[must_use]
    pub fn open(cert: PathBuf, key: PathBuf, own: Option<&Tls>) -> Self {
        let (trouble, _) = watch::channel(None);
        let mut certificate = Self { cert, key, own: own.cloned(), tls: None, used: None, trouble };
        let now = certificate.changed_at();
        match Tls::for_browsers(&certificate.cert, &certificate.key) {
            Ok(tls) => {
                (certificate.tls, certificate.used) = (Some(tls), Some(now));
                certificate.check_end();
            }
            Err(error) => {
                certificate.tls = own.map(Tls::own_for_browsers);
                certificate.report(&error);
            }
        }
        certificate
    }

    #[must_use]
    pub const fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    #[must_use]
    pub fn trouble(&self) -> watch::Receiver<Option<Text>> {
        self.trouble.subscribe()
    }

    /// Uses the files again whenever they have changed.
    pub async fn follow(mut self) {
        loop {
            tokio::time::sleep(LOOKS_EVERY).await;
            // The files may be on a disk that hangs.
            let read = tokio::task::spawn_blocking(move || {
                self.reload();
                self
            });
            let Ok(read) = read.await else { return };
            self = read;
        }
    }

    fn reload(&mut self) {
        let now = self.changed_at();
        let Some(tls) = &self.tls else { return };
        if self.used == Some(now) {
            return self.check_end();
        }
        match tls.reload_for_browsers(&self.cert, &self.key) {
            Ok(()) => {
                tracing::info!(cert = %self.cert.display(), "the dashboard has a new certificate");
                self.used = Some(now);
                self.trouble.send_replace(None);
                self.check_end();
            }
            // Both files may be written one after the other.
            Err(error) => {
                // The agent's certificate is renewed, too.
                if let Some(own) = self.own.as_ref().filter(|_| self.used.is_none()) {
                    tls.reload_own_for_browsers(own);
                }
                self.report(&error);
            }
        }
    }

    /// Reports that the certificate expires soon, or has.
    fn check_end(&self) {
        let now = clock::wall();
        let Some(ends) = self.tls.as_ref().and_then(|tls| tls.validity().near(now)) else { return };
        let (cert, left_ms) = (self.cert.display(), (ends * 1_000).saturating_sub(now.0));
        let when = if left_ms == 0 {
            status::WEB_CERTIFICATE_EXPIRED.text()
        } else {
            // Each new text is a line in the log.
            let unit = if left_ms > DAY_MS { DAY_MS } else { HOUR_MS };
            status::WEB_CERTIFICATE_EXPIRES.with(&[&Text::duration(left_ms.div_ceil(unit) * unit)])
        };
        self.tell(status::RENEW_WEB_CERTIFICATE.with(&[&when, &cert]));
    }

    fn report(&self, error: &TlsError) {
        let what = match (self.used, &self.tls) {
            (Some(_), _) => status::OLD_WEB_CERTIFICATE.text(),
            (None, Some(_)) => status::AGENT_WEB_CERTIFICATE.text(),
            (None, None) => status::LOCAL_DASHBOARD.text(),
        };
        self.tell(status::WEB_CERTIFICATE_UNUSABLE.with(&[&what, &error.to_string()]));
    }

    fn tell(&self, sentence: Text) {
        if self.trouble.borrow().as_ref() != Some(&sentence) {
            tracing::warn!("{sentence}");
            self.trouble.send_replace(Some(sentence));
        }
    }

    fn changed_at(&self) -> Times {
        [&self.cert, &self.key]
            .map(|file| std::fs::metadata(file).and_then(|metadata| metadata.modified()).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn files_that_come_later_are_used_then() {
        let dir = tempfile::tempdir().unwrap();
        let own = rcgen::generate_simple_self_signed(["ops.example.com".to_owned()]).unwrap();
        let [cert, key] = ["cert.pem", "key.pem"].map(|name| dir.path().join(name));
        let mut certificate = Certificate::open(cert.clone(), key.clone(), None);
        assert!(certificate.tls().is_none());
        assert!(certificate.trouble().borrow().as_ref().unwrap().contains("cert.pem"));
        certificate.reload();
        assert!(certificate.trouble().borrow().is_some());

        fs::write(&cert, own.cert.pem()).unwrap();
        fs::write(&key, own.signing_key.serialize_pem()).unwrap();
        let other = Certificate::open(cert.clone(), key.clone(), None);
        assert!(other.trouble().borrow().is_none());
        certificate = Certificate::open(dir.path().join("later.pem"), key, other.tls());
        assert!(certificate.tls().is_some() && certificate.trouble().borrow().is_some());
        fs::copy(&cert, dir.path().join("later.pem")).unwrap();
        certificate.reload();
        assert_eq!(*certificate.trouble().borrow(), None);

        let mut expired = rcgen::CertificateParams::new(vec!["ops.example.com".to_owned()]).unwrap();
        expired.not_after = rcgen::date_time_ymd(2020, 1, 1);
        fs::write(&cert, expired.self_signed(&own.signing_key).unwrap().pem()).unwrap();
        let expired = Certificate::open(cert, dir.path().join("key.pem"), None);
        assert!(expired.trouble().borrow().as_ref().unwrap().contains("has expired"));
    }
}
