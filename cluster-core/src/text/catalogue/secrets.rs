//! Secrets that the cluster stores.

templates! {
    4500 INVALID_NAME "\"{0}\" can't be a secret's name: use 1 to 63 letters, digits, \"-\", \"_\" and \
        \".\", and begin with a letter or digit"
    4501 INVALID_SIZE "the value of a secret must have 1 byte to {0} KiB"
    4502 TOO_MANY "a cluster has at most {0} secrets, with {1} MiB together; delete some first"
    4503 NOT_FOUND "there is no secret {0}; `holdfast secret set {0}` creates it"
    4504 IN_USE "secret {0} is used by {1}; remove it there first"
    4505 KEY_CHANGED "the key for secrets has changed meanwhile; run the command again"
    4506 KEY_MISSING "this host doesn't have the key of secret {0} yet"
    4507 KEY_LOST "no host has the key of secret {0}; run `holdfast secret import-key FILE`, or set the \
        secret again"
    4508 NOT_FOR_LEDGER "the password of the ledger's backup can't be a cluster secret, because it is needed \
        when the cluster is lost"
    4509 SET "secret {0} was set"
    4510 DELETED "secret {0} was deleted"
    4511 READ "secret {0} was read"
    4512 KEY_ADDED "a new key for secrets was added"
    4513 KEYS_EXPORTED "the keys for secrets were exported"
    4514 KEYS_IMPORTED "keys for secrets were imported"
    4515 USERS_REFRESHED "the workloads that use secret {0} are reloaded or restarted"
    4516 RENAMED "secret {0} exists already, so its restored value is named {1}"
    4517 NOT_ON_HOST "secret {0} isn't available on this host; see `holdfast secret list` and `holdfast \
        doctor`"
    4518 ROLES_NEEDED "with certificates of another authority, every client could read secrets; run \
        `holdfast access enforce` first"
    4519 KEY_NOT_COPIED "the secret wasn't set, because too few hosts have stored its key; see `holdfast \
        status`, and try again"
    4520 OPENS_BACKUPS "secret {0} is the password of the snapshots of {1}. With --force, their repositories get the \
        new password, too; keep a copy of it outside the cluster"
    4521 NO_KEYS "the cluster has no secrets, and so no key"
    4522 INVALID_KEYS "the keys can't be imported: {0}"
    4523 NOT_TEXT "{1} has secret {0} in a variable, so its value must be UTF-8 text without a zero byte"
    4524 REFUSED "{0} has refused the new value of secret {1}: {2}"
    4525 REFUSED_SUMMARY "{0} has refused the new value of a secret"
    4526 REFUSED_ADVICE "{0}. The last good value is kept for restarts and failovers. Fix the cause, then \
        run `holdfast secret set NAME --restart`."
    4527 KEY_MISMATCH "the certificate in {0} doesn't match the private key in {1}; both are \
        installed together once they match"
    4528 OLDEST_VALUE_DROPPED "the oldest value of secret {0} was dropped, because at most {1} earlier \
        values are kept"
    4529 UPDATE_NEEDED_LAST_GOOD "an update failed with the new value, and succeeded with the last good value"
    4530 PASSWORD_NEEDED "the backups of {0} need a password. Choose one with `holdfast secret set backup-password`, \
        and keep a copy outside the cluster: if you lose it, you lose the backups"
    4531 FORMER_VALUE_KEPT "the former value of secret {0} is kept as secret {1}, because it opens backups"
    4532 NO_REPOSITORY "{0} has no snapshots, and so no password to change. An archive keeps its password: for another \
        one, apply it together with a new `to`"
    4533 PASSWORD_OVERTAKEN "the backup settings of {0} have changed meanwhile; run the command again"
    4534 PASSWORD_CHANGED "the password of the backups of {0} was changed"
    4535 OPENED_BACKUPS "secret {0} has been the password of backups that may still exist, and they are lost without \
        it. Keep a copy of its value, and then add --force"
}
