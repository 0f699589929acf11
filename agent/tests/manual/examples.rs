//! Every TOML example is a valid file on its own. Its fence names the kind of file, as in `toml workload`.

use crate::pages::{self, CodeBlock};
use holdfast_config::{Context, alerting, load_text, workload};
use std::{error::Error, fs, path::Path};

fn parse_workloads(text: &str) -> Result<(), Box<dyn Error>> {
    // The files that the example names with `from` must lie beside it.
    let directory = tempfile::tempdir()?;
    for (name, _) in text.split("from = \"").skip(1).filter_map(|rest| rest.split_once('"')) {
        assert!(Path::new(name).is_relative() && !name.contains(".."), "{name} is outside of the example");
        let file =
            directory.path().join(if name.ends_with('/') { format!("{name}file") } else { name.into() });
        fs::create_dir_all(file.parent().unwrap())?;
        fs::write(file, "content")?;
    }
    workload::parse(&directory.path().join("example.toml").to_string_lossy(), text)?;
    Ok(())
}

/// The examples assume a host that has a certificate and the passphrase's file.
fn parse_settings(text: &str) -> Result<(), Box<dyn Error>> {
    let passphrase = tempfile::NamedTempFile::new()?;
    fs::write(&passphrase, "the passphrase of the example")?;
    let text = text.replace("/etc/holdfast/passphrase", &passphrase.path().to_string_lossy());
    let mut context = Context { host_name: "shop-1".into(), ..Context::default() };
    if text.contains("http = ") {
        context.variables.push(("HOLDFAST_INSECURE".into(), "true".into()));
    }
    load_text(Path::new("agent.toml"), &text, &context)?;
    Ok(())
}

fn parse(block: &CodeBlock) -> Result<(), Box<dyn Error>> {
    let text = &block.text;
    match block.kind.as_str() {
        "toml workload" => parse_workloads(text)?,
        "toml alerts" => drop(alerting::parse("alerts.toml", text)?),
        "toml agent" => parse_settings(text)?,
        "toml rules" => drop(holdfast_logs::Rules::parse_before_built_in(text)?),
        _ => return Err("the fence names no known kind of file".into()),
    }
    Ok(())
}

#[test]
fn every_toml_example_is_valid() {
    let mut parsed = 0;
    let mut problems = Vec::new();
    for page in pages::all() {
        for block in page.code_blocks().iter().filter(|block| block.kind.starts_with("toml")) {
            match parse(block) {
                Ok(()) => parsed += 1,
                Err(error) => problems.push(format!("{}: {error}\n{}", page.name, block.text)),
            }
        }
    }
    assert!(parsed > 0 && problems.is_empty(), "{}", problems.join("\n"));
}
