//go:build !linux

package transport

func (*socket) path() path { return path{} }
