//go:build race

package testenv

// race reports whether the race detector is on.
const race = true
