// Package compat supports tests of compatibility with the releases. It builds the
// released and the current binaries, unpacks data that the released ones wrote,
// and runs clusters on that data. Only tests may import it.
//
// The fixtures in testdata come from scripts/fixtures.sh. They stand for data that
// users already have, so they are never rewritten by a later build.
package compat
