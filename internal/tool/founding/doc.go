// Package founding builds the genesis of a new cluster from the options of `tagma init`
// and `tagma demo`, describes a genesis for its founders to review, and creates the
// identities of `tagma keygen`. Errors about an option name its flag.
package founding
