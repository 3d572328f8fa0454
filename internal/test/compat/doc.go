// Package compat supports tests of compatibility with the releases. It builds the
// last release, and unpacks the data that all releases wrote.
// Only tests may import it.
//
// The fixtures in testdata come from scripts/fixtures.sh. They stand for
// data that users already have, so they are never rewritten by a later build.
// testdata/inventories has what the last release finds in each; see scripts/inventories.sh.
package compat
