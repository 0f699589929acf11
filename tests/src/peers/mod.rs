//! Third-party programs that must work with Holdfast.

pub mod alertmanager;
pub mod balancers;
pub mod browser;
pub mod daemon;
pub mod export;
pub mod http;
pub mod icinga;
pub mod installed;
pub mod mail;
pub mod nagios;
pub mod opensearch;
pub mod prometheus;
pub mod python;
pub mod smpp;
pub mod status_file;
pub mod trouble;
pub mod zabbix;
pub mod zabbix_server;
