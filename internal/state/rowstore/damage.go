package rowstore

// DamageKey is the row that marks a store as the readable rest of a damaged one. Any other row may
// then be missing or outdated, and any tree node may fail its checksum.
//
// Its value lists the first bytes of keys for which something unreadable may be newer than every
// readable write. A row that is alone with its first byte is up to date unless that byte is listed.
const DamageKey = "\x0b"
