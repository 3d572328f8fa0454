// Package compat supports tests of compatibility with the releases. It builds the
// released binaries, unpacks data that they wrote, and starts clusters on that data.
// Only tests may import it.
//
// The fixtures in testdata come from scripts/fixtures.sh. They stand for
// data that users already have, so they are never rewritten by a later build.
package compat
