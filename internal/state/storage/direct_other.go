//go:build !linux

package storage

func direct(uintptr, bool) bool { return false }
