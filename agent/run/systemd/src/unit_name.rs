//! Which names of units are accepted. They become names of files and arguments of commands.

/// The longest name that systemd accepts.
const MAX_BYTES: usize = 255;
const SUFFIX: &str = ".service";

/// Why a name of a unit isn't accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitNameError {
    #[error("\"{0}\" isn't the full name of a service: write it with \"{SUFFIX}\" at its end")]
    NoSuffix(String),
    #[error("\"{0}\" isn't a valid name of a unit: copy it from \"systemctl list-units\"")]
    Invalid(String),
    #[error("{name}{SUFFIX} is a template: name an instance, such as {name}main{SUFFIX}")]
    Template { name: String },
}

pub(crate) fn check(unit: &str) -> Result<(), UnitNameError> {
    let name = unit.strip_suffix(SUFFIX).ok_or_else(|| UnitNameError::NoSuffix(unit.to_owned()))?;
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b':' | b'-' | b'_' | b'.' | b'\\' | b'@');
    if name.is_empty() || name.starts_with(['.', '@']) || unit.len() > MAX_BYTES || !name.bytes().all(allowed)
    {
        return Err(UnitNameError::Invalid(unit.to_owned()));
    }
    if name.ends_with('@') {
        return Err(UnitNameError::Template { name: name.to_owned() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_and_instances_are_accepted() {
        for unit in
            ["nginx.service", "postgresql@15-main.service", r"a\x2db@c\x40.service", "a:b_c.d.service"]
        {
            assert_eq!(check(unit), Ok(()), "{unit}");
        }
    }

    #[test]
    fn other_names_are_refused() {
        for (unit, reason) in [
            ("nginx", "full name"),
            ("nginx.socket", "full name"),
            (".service", "valid name"),
            ("../x.service", "valid name"),
            ("a/b.service", "valid name"),
            ("a b.service", "valid name"),
            ("a\n.service", "valid name"),
            ("@a.service", "valid name"),
            ("postgresql@.service", "postgresql@main.service"),
        ] {
            assert!(check(unit).unwrap_err().to_string().contains(reason), "{unit}");
        }
        assert!(check(&format!("{}.service", "a".repeat(248))).is_err());
    }
}
