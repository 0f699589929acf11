//! Separators of lists, and parts that any text may have.

templates! {
    1 LINES "\n"
    2 SENTENCES " "
    3 NAMES ", "
    4 CLAUSES ", "
    5 STATEMENTS "; "
    6 SUBJECT "{0} {1}"
    7 DETAIL "{0}: {1}"
    8 FULL_STOP "{0}."
    9 SECONDS "{0} s"
    10 ON_NODE " on {0}"
    11 WITH_CAUSE " ({0})"
    12 ON_NODE_WITH_CAUSE " on {0} ({1})"
    13 AND_MORE "{0}, and {1} more"
    14 AND_MORE_NAMES "{0} and {1} more"
    15 REPEATED "{0} ({1} times)"
    16 REPEATED_OR_MORE "{0} ({1} times or more)"
}
