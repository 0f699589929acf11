//! The commands `holdfast analyze …`: analysis of files, without an agent.

use super::{
    error::{CliError, failure},
    session::Session,
};
use clap::Subcommand;
use cluster_core::any_error::format_err;
use holdfast_anomalies::analyze::{self as tables, DateOrder, Decimal, MAX_BYTES, TimeUnit};
use holdfast_logs::{
    Rules,
    analyze::{Analyzer, Options},
};
use std::{
    fs::File,
    io::{Read, stdin},
    path::{Path, PathBuf},
    time::SystemTime,
};

/// What is read of a log at a time.
const PIECE_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum AnalyzeCommand {
    /// Group the lines of a log by the statement that wrote them, and name known causes of trouble
    Logs {
        /// The file; - reads standard input
        file: PathBuf,
        /// With --json: also the template of every line
        #[arg(long)]
        lines: bool,
        /// Rules of your own for well-known messages, beside the built-in ones
        #[arg(long, value_name = "FILE")]
        rules: Option<PathBuf>,
    },
    /// Find the anomalies in a table of times and values (CSV)
    Metrics {
        /// The file; - reads standard input
        file: PathBuf,
        /// The column with the values, if there are several: its name or its number
        #[arg(long, value_name = "NAME")]
        column: Option<String>,
        /// The column with the times
        #[arg(long, value_name = "NAME")]
        time_column: Option<String>,
        /// A column that tells the series of each row, such as its host; may be repeated. `none`: all rows are one series
        #[arg(long, value_name = "NAME")]
        series: Vec<String>,
        /// The order of day, month and year in dates such as 01/05/23: dmy, mdy or ymd
        #[arg(long, value_name = "ORDER")]
        date_order: Option<DateOrder>,
        /// What times that are numbers count: s, ms, us or ns since 1970, or excel for a spreadsheet's days
        #[arg(long, value_name = "UNIT")]
        time_unit: Option<TimeUnit>,
        /// The decimal sign: point or comma
        #[arg(long, value_name = "SIGN")]
        decimal: Option<Decimal>,
    },
}

pub async fn run(session: &Session, command: AnalyzeCommand) -> Result<u8, CliError> {
    match command {
        AnalyzeCommand::Logs { file, lines, rules } => {
            // clap doesn't see a `--json` that stands before the command.
            if lines && !session.json() {
                return Err(CliError::Usage("--lines needs --json".into()));
            }
            let rules = read_rules(rules.as_deref())?;
            let written_at = Some(written_at(&file));
            let mut analyzer = Analyzer::new(Options { lines, written_at }, rules);
            feed(&file, &mut analyzer)?;
            let report = analyzer.finish();
            session.report(&report, ToString::to_string)?;
        }
        AnalyzeCommand::Metrics { file, column, time_column, series, date_order, time_unit, decimal } => {
            let mut bytes = Vec::new();
            // What exceeds the limit is refused, so one byte more is enough.
            let read = open(&file)?.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes);
            read.map_err(|error| unreadable(&file, &error))?;
            refuse_binary(&bytes, &file)?;
            let options = tables::Options { column, time_column, series, date_order, time_unit, decimal };
            let report = tables::analyze_with(&bytes, &options);
            let report = report.map_err(|error| failure!(BadInput, "{}: {error}", file.display()))?;
            // A program that reads the JSON may not show the notes.
            for note in report.notes.iter().filter(|_| session.json()) {
                eprintln!("holdfast: {}: {note}", file.display());
            }
            session.report(&report, ToString::to_string)?;
        }
    }
    Ok(0)
}

fn feed(file: &Path, analyzer: &mut Analyzer) -> Result<(), CliError> {
    let (mut source, mut piece, mut is_first) = (open(file)?, Vec::new(), true);
    while source
        .by_ref()
        .take(PIECE_BYTES)
        .read_to_end(&mut piece)
        .map_err(|error| unreadable(file, &error))?
        > 0
    {
        if std::mem::take(&mut is_first) {
            refuse_binary(&piece, file)?;
        }
        analyzer.read(&piece);
        piece.clear();
    }
    Ok(())
}

fn open(file: &Path) -> Result<Box<dyn Read>, CliError> {
    if file == Path::new("-") {
        return Ok(Box::new(stdin()));
    }
    let opened = File::open(file).map_err(|error| unreadable(file, &error))?;
    if opened.metadata().is_ok_and(|metadata| metadata.is_dir()) {
        return Err(failure!(BadInput, "{} is a directory; name a file", file.display()));
    }
    Ok(Box::new(opened))
}

/// When the file was last written, in milliseconds since 1970: lines may have dates without a year.
fn written_at(file: &Path) -> i64 {
    let modified = std::fs::metadata(file).and_then(|metadata| metadata.modified());
    let at = modified.unwrap_or_else(|_| SystemTime::now());
    let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Refuses what isn't text, and says how to make it text.
fn refuse_binary(begin: &[u8], file: &Path) -> Result<(), CliError> {
    const FORMATS: [(&[u8], &str); 4] = [
        (&[0x1f, 0x8b], "zcat"),
        (&[0xfd, b'7', b'z', b'X', b'Z'], "xzcat"),
        (&[0x28, 0xb5, 0x2f, 0xfd], "zstdcat"),
        (b"BZh", "bzcat"),
    ];
    let name = file.display();
    let tool = FORMATS.iter().find(|(magic, _)| begin.starts_with(magic)).map(|(_, tool)| tool);
    let cause = tool.map(|tool| format!("is compressed: use `{tool} {name} | holdfast analyze … -`"));
    let cause = cause.or_else(|| holdfast_logs::analyze::describe_binary(begin).map(str::to_owned));
    cause.map_or(Ok(()), |cause| Err(failure!(BadInput, "{name} {cause}")))
}

fn unreadable(file: &Path, error: &std::io::Error) -> CliError {
    CliError::Other(format_err!("{} can't be read: {error}", file.display()))
}

fn read_rules(own: Option<&Path>) -> Result<Rules, CliError> {
    let Some(file) = own else { return Ok(Rules::built_in()) };
    let text = holdfast_common::text_file::read(file).map_err(|error| unreadable(file, &error))?;
    let wrong = |error: holdfast_logs::known::Error| failure!(BadInput, "{}: {error}", file.display());
    Rules::parse_before_built_in(&text).map_err(wrong)
}
