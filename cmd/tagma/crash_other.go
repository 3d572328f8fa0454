//go:build !linux

package main

// abortOnCrash leaves Go's default in place where core files cannot be ruled out.
func abortOnCrash() {}
