package advice

import (
	"errors"
	"io/fs"
	"net"
	"syscall"
)

// ForListen returns the next step after a failure to listen. flag is the one that sets the address.
func ForListen(err error, flag string) string {
	other := "name another address with " + flag
	switch {
	case errors.As(err, new(*net.DNSError)):
		return "the name does not resolve on this host: correct it in DNS or /etc/hosts, or " + other
	case errors.As(err, new(*net.AddrError)):
		return "give " + flag + " an address of the form HOST:PORT"
	case errors.Is(err, syscall.EADDRINUSE):
		return "free the address, or " + other
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return "this computer does not have that address: start the program on its own host, or " + other
	case errors.Is(err, fs.ErrPermission):
		return "this user may not listen there, as on ports below 1024: " + other
	case errors.Is(err, syscall.EMFILE):
		return "raise the limit on open files with `ulimit -n`"
	}
	return other
}
