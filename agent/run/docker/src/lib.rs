//! Runs a workload's container with a Docker engine, or with Podman's compatible service, and follows it.
//!
//! The process `holdfast docker-client` is the guard's child and stands for the container: it copies the container's
//! output, tells the agent whether it is ready, passes on SIGTERM, and exits with the container's exit code. The container
//! itself is a child of the engine. So the guard also needs the container's control group (`cgroup`) to kill it when
//! the lease ends.
//!
//! `project` does the same for all containers of a Compose project.

mod cgroup;
mod check;
mod client;
mod container;
mod discard;
mod engine;
mod error;
pub mod exec;
mod follow;
mod health;
mod image;
pub mod inventory;
pub mod kept;
mod names;
mod output;
pub mod project;
mod registry;
pub mod sandbox;
mod settings;
mod text;

pub use cgroup::cgroup;
pub use check::CheckedContainer;
pub use client::{NOT_RUN, prepare, run};
pub use container::INSTANCE_LABEL;
pub use discard::discard;
pub use engine::{CgroupDriver, Engine, EngineError, Lack, engine, has_engine_data};
pub use error::{Error, RemoveError};
pub use settings::{ClusterNames, Settings, VARIABLE};
