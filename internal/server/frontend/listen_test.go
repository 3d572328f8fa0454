package frontend

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func TestListenAddresses(t *testing.T) {
	for _, x := range []struct{ listen, cert, want string }{
		{"127.0.0.1:2379", "", "[{ 127.0.0.1:2379}] false"},
		{"127.0.0.1:2379", "c", "[{ 127.0.0.1:2379}] true"},
		{":2379", "", "[{ :2379}] true"},
		{"http://localhost:2379/, http://[::1]:2379", "", "[{http localhost:2379} {http [::1]:2379}] false"},
		{"https://gateway:2379,http://127.0.0.1:2379", "c", "[{https gateway:2379} {http 127.0.0.1:2379}] true"},
		{"unix:///run/a.sock,unix://localhost:2379,unix:b", "", "[{unix /run/a.sock} {unix localhost:2379} {unix b}] false"},
		{"localhost:1,localhost:1,localhost:0,localhost:0", "", "[{ localhost:1} { localhost:0} { localhost:0}] false"},
		{"unixs://a", "c", "[{unixs a}] true"},
		{"127.0.0.1:1,http://gateway:2379", "c", "could lie to them"},
		{"http://127.0.0.1:2379", "c", "is without TLS"},
		{"http://127.0.0.1", "", "needs a host and a port"},
		{"http://127.0.0.1:2379/v3", "", "nothing after them"},
		{"127.0.0.1:2379,", "", "needs a host and a port"},
		{"unix://", "", "has no path"},
		{"ftp://127.0.0.1:21", "", "unknown scheme"},
	} {
		at := Options{Listen: x.listen, Cert: x.cert}
		all, secure, err := at.endpoints()
		if got := fmt.Sprint(all, secure); err == nil && got != x.want || err != nil && !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %s, %v; want %s", x.listen, got, err, x.want)
		}
	}
	if at := (Options{Listen: "127.0.0.1:1,unix://a,gateway:2379"}); at.Local() {
		t.Error("one remote address among local ones passes for local")
	}
}

func TestOnlyStaleSocketsAreReplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	socket := endpoint{"unix", "socket"}
	first, err := socket.listen()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := socket.listen(); err == nil {
		t.Fatal("a socket in use was taken over")
	}
	first.(*net.UnixListener).SetUnlinkOnClose(false)
	if err := errors.Join(first.Close(), os.WriteFile("file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := listenAll("--listen", []endpoint{socket, {"unix", "file"}}, false); err == nil || !strings.Contains(err.Error(), "file is in use") {
		t.Errorf("a stale socket and a regular file: %v", err)
	}
}

func FuzzParseEndpoints(f *testing.F) {
	f.Add("127.0.0.1:0,https://[::1]:1/,unix:///a,unixs:b")
	f.Fuzz(func(t *testing.T, list string) {
		allocs.Decoder(t, allocs.Text, list, func(s string) { _, _ = parseEndpoints("--listen", s) })
		if all, err := parseEndpoints("--listen", list); err == nil && (len(all) == 0 || len(all) > 1+strings.Count(list, ",")) {
			t.Errorf("%q gives %v", list, all)
		}
	})
}
