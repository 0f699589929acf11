//! Changes an agent's file for `holdfast join`. Its comments and other settings stay.

use toml_edit::{Array, DocumentMut, Item, Table, TomlError, value};

/// What a host's file says after it has joined.
#[derive(Clone, Debug, Default)]
pub struct JoinSettings {
    pub seeds: Vec<String>,
    /// Whether the seeds that the file has lead to the same cluster, and stay.
    pub keeps_seeds: bool,
    /// The cluster's name, if it is known.
    pub cluster: Option<String>,
    /// Whether the cluster's own authority makes this host's certificate.
    pub has_authority: bool,
    pub name: Option<String>,
}

impl JoinSettings {
    /// The file's new text. It has no token, as the host has its certificate, and nothing by which it would found.
    pub fn apply(&self, text: &str) -> Result<String, TomlError> {
        let mut file: DocumentMut = text.parse()?;
        // The comments of a file without settings stay at its top.
        let head = if file.is_empty() { text } else { "" };
        if file.is_empty() {
            file = DocumentMut::new();
        }
        let mut set = |key: &str, text: &String| {
            if file.get(key).and_then(Item::as_str) != Some(text) {
                file[key] = value(text);
            }
        };
        self.name.iter().for_each(|name| set("name", name));
        self.cluster.iter().for_each(|cluster| set("cluster", cluster));
        if self.has_authority {
            file.remove("insecure");
        }
        if !file.get("join").is_some_and(Item::is_table_like) {
            file["join"] = Item::Table(Table::new());
        }
        let join = file["join"].as_table_like_mut().expect("it was made a table");
        let known = join.get("seeds").and_then(Item::as_array).filter(|_| self.keeps_seeds);
        let known: Vec<String> =
            known.into_iter().flatten().filter_map(|seed| seed.as_str()).map(str::to_owned).collect();
        let is_usable = |seed: &&String| crate::names::check_seed(&crate::with_port(seed)).is_ok();
        let is_new =
            |seed: &&String| !known.iter().any(|old| crate::with_port(old) == crate::with_port(seed));
        let seeds: Vec<&String> =
            known.iter().filter(is_usable).chain(self.seeds.iter().filter(is_new)).collect();
        if !seeds.iter().copied().eq(&known) {
            let seeds = value(seeds.into_iter().collect::<Array>());
            match join.get_mut("seeds") {
                Some(old) => *old = seeds,
                None => drop(join.insert("seeds", seeds)),
            }
        }
        join.remove("token");
        join.remove("expect");
        let gap = if head.is_empty() { "" } else { "\n" };
        Ok(format!("{head}{gap}{file}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> JoinSettings {
        let (seeds, cluster) = (vec!["10.0.0.1".to_owned()], Some("shop".to_owned()));
        JoinSettings { seeds, cluster, has_authority: true, ..JoinSettings::default() }
    }

    #[test]
    fn comments_and_other_settings_stay() {
        let new = settings().apply("# Nothing yet.\n# [join]\n").unwrap();
        assert_eq!(new, "# Nothing yet.\n# [join]\n\ncluster = \"shop\"\n\n[join]\nseeds = [\"10.0.0.1\"]\n");
        assert_eq!(settings().apply(&new).unwrap(), new);
        let old = "zone = \"a\" # cellar\ninsecure = true\ncluster = \"default\"\n\n[join]\n# ours\nseeds = [\"b\"]\n\
                   token = \"TOKEN\"\nexpect = 1\n\n[web]\npublic = true\n";
        assert_eq!(
            settings().apply(old).unwrap(),
            "zone = \"a\" # cellar\ncluster = \"shop\"\n\n[join]\n# ours\nseeds = [\"10.0.0.1\"]\n\n[web]\npublic = true\n"
        );
    }

    #[test]
    fn seeds_of_the_same_cluster_stay_however_the_table_is_written() {
        let settings = JoinSettings { keeps_seeds: true, ..settings() };
        for old in
            ["join.seeds = ['b', 'http://c']\njoin.expect = 1", "join = { seeds = ['b'], token = 'x' }"]
        {
            let new = settings.apply(old).unwrap();
            assert!(
                new.contains(r#"["b", "10.0.0.1"]"#) && !new.contains("expect") && !new.contains("token"),
                "{new}"
            );
        }
        assert!(settings.apply("join.seeds = ['10.0.0.1:7400']").unwrap().contains("['10.0.0.1:7400']"));
    }
}
