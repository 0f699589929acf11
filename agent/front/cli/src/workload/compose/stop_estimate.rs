//! Says in a dry run how long the adoption of a running project would stop its containers.

use super::sources;
use crate::{client::CliClient, error::CliError, workload::transfers::describe_stop};
use holdfast_compose::project::Project;
use holdfast_proto::v1::{EstimateStopRequest, StopEstimate};

/// `None` if the project has no running containers, or no files to copy.
pub async fn note(client: &CliClient, project: &Project) -> Option<String> {
    let node = project.original.as_ref().filter(|original| original.runs)?.node.clone();
    let imports = project.imports.values().filter(|import| import.node == node);
    let question = sources::question(&node, imports.map(|import| &import.source));
    let request =
        EstimateStopRequest { node: node.clone(), paths: question.paths, volumes: question.volumes };
    let estimate = match client.estimate_stop(request).await {
        Ok(answer) => answer.estimate?,
        Err(error) => {
            StopEstimate { node, problem: Some(CliError::from(error).to_string()), ..Default::default() }
        }
    };
    Some(describe_stop(&estimate))
}
