//! Reads the steps of the tutorial from its code blocks.

pub struct Step {
    /// The prompt: a host's name, `all` or `leader`.
    pub place: String,
    pub command: String,
    /// The lines of output that the page shows.
    pub shown: Vec<String>,
}

/// A `console` block has commands with their output. A `toml` block is a file on shop-1, named by its first line.
pub fn parse(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for (kind, text) in page.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n')) {
        if kind.starts_with("toml") {
            let name = text.lines().next().and_then(|line| line.strip_prefix("# ")).expect("a file's name");
            let command = format!("cat >{name} <<'END'\n{text}END");
            steps.push(Step { place: "shop-1".into(), command, shown: Vec::new() });
            continue;
        }
        assert_eq!(kind, "console", "a block of the tutorial wouldn't be run");
        for line in text.lines() {
            match line.split_once("# ").filter(|(prompt, _)| !prompt.is_empty() && !prompt.contains(' ')) {
                Some((place, command)) => {
                    steps.push(Step { place: place.into(), command: command.into(), shown: Vec::new() })
                }
                None => steps.last_mut().expect("output follows a command").shown.push(line.into()),
            }
        }
    }
    steps
}

impl Step {
    /// Whether it only reports a state, so that a reader repeats it while the cluster is still changing.
    pub fn only_watches(&self) -> bool {
        let watching = ["holdfast status", "holdfast workload show", "holdfast failure list", "journalctl"];
        watching.iter().any(|command| self.command.starts_with(command))
    }

    /// The first line of the page that the output lacks. `…` omits text, and longer words with a digit differ between runs.
    pub fn missing_line(&self, output: &str) -> Option<&String> {
        let is_fixed = |word: &&str| {
            word.len() == 1 || !word.contains(|sign: char| sign.is_ascii_digit() || sign == '…')
        };
        let matches = |shown: &str, printed: &str| {
            let mut printed = printed.split_whitespace();
            shown.split_whitespace().filter(is_fixed).all(|word| printed.any(|other| other == word))
        };
        self.shown.iter().find(|shown| !output.lines().any(|printed| matches(shown, printed)))
    }
}
