package etcdmigrate

import (
	"strings"
	"testing"
)

// TestEndpoint: an etcd is named by its address or, as for etcdctl, by a URL.
func TestEndpoint(t *testing.T) {
	for _, x := range []struct {
		from      Endpoint
		address   string
		encrypted bool
		err       string
	}{
		{Endpoint{URL: "a:2379"}, "a:2379", false, ""},
		{Endpoint{URL: "a:2379", CACert: "ca"}, "a:2379", true, ""},
		{Endpoint{URL: "http://a:2379/"}, "a:2379", false, ""},
		{Endpoint{URL: "https://a:2379"}, "a:2379", true, ""},
		{Endpoint{URL: "http://a:2379", Cert: "c"}, "", false, "without TLS"},
		{Endpoint{URL: "unix://a"}, "", false, "neither an address"},
	} {
		address, encrypted, err := x.from.address()
		if address != x.address || encrypted != x.encrypted || (err == nil) != (x.err == "") || err != nil && !strings.Contains(err.Error(), x.err) {
			t.Errorf("%+v: %q, %v, %v", x.from, address, encrypted, err)
		}
	}
}
