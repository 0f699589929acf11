//! What tests are made of: the simulator, the exhaustive models, and the lab that runs the real binary on many hosts of one
//! machine, and what runs other people's programs against it. Not here: the tests themselves.

mod database;
#[cfg(feature = "fuzz")]
pub mod fuzz;
pub mod history;
pub mod lab;
pub mod model;
pub mod peers;
pub mod sim;
