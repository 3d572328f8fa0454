package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestTwoNamesForOneAddress(t *testing.T) {
	known := map[string]string{"a": "192.0.2.1 2001:db8::1", "alias": "::ffff:192.0.2.1 2001:db8::1", "b": "192.0.2.2 192.0.2.2", "c": "192.0.2.3", "192.0.2.3": "192.0.2.3"}
	resolve := func(_ context.Context, _, host string) (ips []netip.Addr, _ error) {
		for ip := range strings.FieldsSeq(known[host]) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		if ips == nil {
			return nil, errors.New("no such host")
		}
		return ips, nil
	}
	var nodes []health.Node
	for _, address := range strings.Fields("a:1 alias:2 b:1 B.:2 c:1 192.0.2.3:2 unknown:1 lost:1") {
		nodes = append(nodes, health.Node{Address: address})
	}
	e := examination{Facts: Facts{Aliases: findAliases(t.Context(), nodes, resolve, time.Minute)}}
	if got := fmt.Sprint(e.Aliases); got != "[{192.0.2.1 [a alias]} {192.0.2.3 [192.0.2.3 c]}]" {
		t.Fatalf("the aliases are %s", got)
	}
	if e.aliases(); len(e.findings) != 2 || !strings.Contains(e.findings[0].Text, `["a" "alias"] all resolve to 192.0.2.1`) {
		t.Errorf("the findings are %+v", e.findings)
	}
}

func TestFixForACrowdedHost(t *testing.T) {
	for _, c := range []struct {
		hosts     string
		rebalance bool
		fix       string
	}{
		{"aabcc", true, "tagma node add"},
		{"aabcd", false, "tagma config set rebalance on"},
		{"aabcd", true, "tagma group ls"},
	} {
		g := health.Group{N: 4, F: 1, Quorum: 3, Replicas: []health.Replica{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}}}
		e := examination{Facts: Facts{Rebalance: c.rebalance, Status: health.Report{Groups: []health.Group{g}}}}
		for id, host := range c.hosts {
			e.Status.Nodes = append(e.Status.Nodes, health.Node{ID: id, Address: fmt.Sprintf("%c:%d", host, id), State: directory.Active.String()})
		}
		if e.spread(health.ByHost, ""); len(e.findings) != 1 || !strings.HasPrefix(e.findings[0].Fix, c.fix) {
			t.Errorf("%+v: the findings are %+v", c, e.findings)
		}
	}
}

func TestStartOfANodeThatSharesItsHostNamesTheTemplate(t *testing.T) {
	for addresses, unit := range map[string]string{"a:7400 b:7400": "tagma-node", "a:7400 a:7410 b:7400": "tagma-node@PORT"} {
		var e examination
		for address := range strings.FieldsSeq(addresses) {
			e.Status.Nodes = append(e.Status.Nodes, health.Node{Address: address})
		}
		if got := e.startNode(); !strings.HasSuffix(got, unit) {
			t.Errorf("for %s, the command is %q", addresses, got)
		}
	}
}
