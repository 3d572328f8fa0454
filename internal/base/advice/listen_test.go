package advice

import (
	"net"
	"strings"
	"syscall"
	"testing"
)

func TestForListen(t *testing.T) {
	for want, cause := range map[string]error{
		"does not resolve": &net.DNSError{IsNotFound: true},
		"HOST:PORT":        &net.AddrError{},
		"free the address": syscall.EADDRINUSE,
		"its own host":     syscall.EADDRNOTAVAIL,
		"below 1024":       syscall.EACCES,
		"ulimit":           syscall.EMFILE,
		"with --listen":    syscall.EINVAL,
	} {
		if got := ForListen(&net.OpError{Op: "listen", Err: cause}, "--listen"); !strings.Contains(got, want) {
			t.Errorf("%v: %s", cause, got)
		}
	}
}
