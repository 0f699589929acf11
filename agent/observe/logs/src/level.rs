use std::fmt;

use serde::{Deserialize, Serialize};

/// Severity of a line, from the least to the most severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Trace,
    Debug,
    Info,
    Notice,
    Warning,
    Error,
    /// Also emergency, alert and panic of syslog.
    Critical,
}

impl Level {
    pub const ALL: [Level; 7] = [
        Level::Trace,
        Level::Debug,
        Level::Info,
        Level::Notice,
        Level::Warning,
        Level::Error,
        Level::Critical,
    ];

    /// Reads the name of a level as loggers write it, in any case.
    pub fn parse(name: &str) -> Option<Level> {
        let mut lower = [0; 13];
        let lower = lower.get_mut(..name.len())?;
        lower.copy_from_slice(name.as_bytes());
        lower.make_ascii_lowercase();
        // By the first letter, as most words aren't levels.
        let (first, rest) = lower.split_first()?;
        Some(match (first, rest) {
            (b't', b"race" | b"rc") | (b'v', b"erbose") | (b'f', b"inest" | b"iner") => Level::Trace,
            (b'd', b"ebug" | b"bg" | b"ebug1" | b"ebug2" | b"ebug3" | b"ebug4" | b"ebug5")
            | (b'f', b"ine") => Level::Debug,
            (b'i', b"nfo" | b"nf" | b"nformation" | b"nformational")
            | (b'c', b"onfig")
            | (b'l', b"og")
            | (b'd', b"etail")
            | (b's', b"tatement") => Level::Info,
            (b'n', b"otice" | b"ote") => Level::Notice,
            (b'w', b"arn" | b"arning" | b"rn") => Level::Warning,
            (b'e', b"rror" | b"rr" | b"ror") | (b's', b"evere") | (b'f', b"ailure") => Level::Error,
            (b'f', b"atal" | b"tl")
            | (b'c', b"rit" | b"ritical")
            | (b'e', b"merg" | b"mergency")
            | (b'a', b"lert")
            | (b'p', b"anic") => Level::Critical,
            _ => return None,
        })
    }

    /// Reads the level in a column of an export: also the names of Zabbix, and those of Windows in other languages.
    pub(crate) fn parse_exported(name: &str) -> Option<Level> {
        Level::parse(name).or_else(|| {
            Some(match &*name.to_lowercase() {
                "ausführlich" | "commentaires" | "detallado" | "подробно" | "详细" | "詳細" => {
                    Level::Trace
                }
                "informationen" | "informations" | "información" | "informazioni" | "informações"
                | "informatie" | "informacje" | "сведения" | "信息" | "情報" | "정보" | "not classified"
                | "audit success" | "successaudit" => Level::Info,
                "warnung"
                | "avertissement"
                | "advertencia"
                | "avviso"
                | "aviso"
                | "waarschuwing"
                | "ostrzeżenie"
                | "предупреждение"
                | "警告"
                | "경고"
                | "audit failure"
                | "failureaudit" => Level::Warning,
                "fehler" | "erreur" | "errore" | "erro" | "fout" | "błędy" | "błąd" | "ошибка" | "错误"
                | "エラー" | "오류" | "average" | "high" => Level::Error,
                "kritisch"
                | "critique"
                | "crítico"
                | "critico"
                | "kritiek"
                | "krytyczne"
                | "критический"
                | "关键"
                | "重大"
                | "위험"
                | "disaster" => Level::Critical,
                _ => return None,
            })
        })
    }

    /// The number in `Level` of an event of Windows.
    pub(crate) fn from_windows(number: u64) -> Option<Level> {
        Some(match number {
            1 => Level::Critical,
            2 => Level::Error,
            3 => Level::Warning,
            0 | 4 => Level::Info,
            5 => Level::Trace,
            _ => return None,
        })
    }

    /// The severity in the priority that precedes a syslog message, as in `<13>`.
    pub fn from_syslog(priority: u32) -> Level {
        match priority % 8 {
            0..=2 => Level::Critical,
            3 => Level::Error,
            4 => Level::Warning,
            5 => Level::Notice,
            6 => Level::Info,
            _ => Level::Debug,
        }
    }

    /// The level of loggers that write numbers, such as Bunyan and Pino: 30 is info. GELF has those of syslog.
    pub(crate) fn from_number(number: u64) -> Option<Level> {
        Some(match number {
            0..=7 => Level::from_syslog(number as u32),
            10 => Level::Trace,
            20 => Level::Debug,
            30 => Level::Info,
            40 => Level::Warning,
            50 => Level::Error,
            60 => Level::Critical,
            _ => return None,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Level::Trace => "trace",
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Notice => "notice",
            Level::Warning => "warning",
            Level::Error => "error",
            Level::Critical => "critical",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
