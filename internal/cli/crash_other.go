//go:build !linux

package cli

// abortOnCrash leaves Go's default in place where core files cannot be ruled out.
func abortOnCrash() {}
