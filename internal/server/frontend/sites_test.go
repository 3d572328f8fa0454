package frontend

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeyspacesAndTheirAddresses(t *testing.T) {
	for _, x := range []struct{ listen, serve, advertise, want string }{
		{"h:1", "", "http://a:1 unix://a=b", "main [{ h:1}] [http://a:1 unix://a=b];"},
		{"", "a=h:1,unix://x=y b=h:2", "b=http://b:2", "a [{ h:1} {unix x=y}] [];b [{ h:2}] [http://b:2];"},
		{"h:1", "a=h:2 main=h:3,h:1 a=h:4", "http://m:1", "main [{ h:1} { h:3}] [http://m:1];a [{ h:2} { h:4}] [];"},
		{"h:0", "a=h:0 a=h:0", "", "main [{ h:0}] [];a [{ h:0} { h:0}] [];"},
		{"h:1", "a=https://h:1/", "", `--serve a=https://h:1/: keyspace "main" already has the address h:1`},
		{"", "a=unix://s b=unixs://s", "", `keyspace "a" already has the address s`},
		{"", "h:1", "", "does not begin with a keyspace's name"},
		{"", "=h:1", "", "does not begin with a keyspace's name"},
		{"", "a=", "", `--serve "" needs a host and a port`},
		{"", "", "", `--listen "" needs a host and a port`},
		{"", "a=h:1", "http://a:1", `is for keyspace "main", which this gateway does not serve`},
		{"", "a=h:1", "a=h:1", "is not a client URL"},
	} {
		o := Options{Keyspace: "main", Listen: x.listen, Serve: strings.Fields(x.serve), Advertise: strings.Fields(x.advertise)}
		all, err := o.sites()
		got := ""
		for _, s := range all {
			got += fmt.Sprintf("%s %v %v;", s.keyspace, s.endpoints, s.advertise)
		}
		if err == nil && got != x.want || err != nil && !strings.Contains(err.Error(), x.want) {
			t.Errorf("%+v: %s, %v", x, got, err)
		}
	}
}

func TestEveryKeyspaceNeedsTLSForOtherHosts(t *testing.T) {
	o := Options{Listen: "127.0.0.1:1", Serve: []string{"a=127.0.0.1:2", "b=http://gateway:3"}}
	if _, _, err := o.endpoints(); o.Local() || err == nil || !strings.Contains(err.Error(), "--serve http://gateway:3: others could use") {
		t.Errorf("local: %v; error: %v", o.Local(), err)
	}
}
