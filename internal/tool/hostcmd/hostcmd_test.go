package hostcmd

import (
	"strings"
	"testing"
)

func TestStart(t *testing.T) {
	const enable = " /var/lib/tagma/node && sudo systemctl enable --now --no-block tagma-node'"
	for want, nodes := range map[string][]Node{
		"  tagma start './-a b/node-0' &\n  tagma start n &":                                                                                                               {{Dir: "-a b/node-0", Address: "127.0.0.1:1"}, {Dir: "n", Address: "localhost:2"}},
		"  ssh db1 'mkdir -m 700 n' && scp -rp shop/n db1: && rm -r shop/n &&\n  ssh db1 'sudo mv -T n" + enable:                                                           {{Dir: "shop/n", Address: "db1:1"}},
		"  ssh fd00::1 'mkdir -m 700 n' && scp -rp ./a:b/n '[fd00::1]:' && rm -r a:b/n &&\n  ssh fd00::1 'sudo mv -T n" + enable:                                           {{Dir: "a:b/n", Address: "[fd00::1]:1"}},
		"  ssh db1 'mkdir -m 700 '\\''a;b'\\''' && scp -rp 'a;b' db1: && rm -r 'a;b' &&\n  ssh db1 'sudo mv -T '\\''a;b'\\''" + enable:                                     {{Dir: "a;b", Address: "db1:1"}},
		"  ssh db1 'mkdir -m 700 n' && scp -rp n db1: && rm -r n &&\n  ssh db1 'ls n/key.pem && sudo systemctl stop tagma-node && sudo mv -T --backup=numbered n" + enable: {{Dir: "n", Address: "db1:1", Displaces: true}},
	} {
		if got := Script(Start(nodes)...); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
}

func TestNoCommandsForHostsThatTheServiceDoesNotSuit(t *testing.T) {
	for _, addresses := range []string{"db1:1 DB1:2", "db1:1 127.0.0.1:2", "-oOption:1", "root@db1:1", "db1", "a$(b):1", "a;b:1", "[fe80::1%`b`]:1"} {
		var nodes []Node
		for address := range strings.FieldsSeq(addresses) {
			nodes = append(nodes, Node{Dir: "n", Address: address})
		}
		if start, fetch := Start(nodes), Fetch(nodes); start != nil || fetch != nil {
			t.Errorf("%s: %q and %q", addresses, start, fetch)
		}
	}
}

func TestFetchStopsAllNodesFirst(t *testing.T) {
	got := Script(Fetch([]Node{{Dir: "shop/node-1", Address: "b:1"}, {Dir: "shop/node-3", Address: "d:1"}})...)
	want := `  ssh b sudo systemctl stop tagma-node &&
  ssh d sudo systemctl stop tagma-node &&
  mkdir -m 700 shop/node-1 && (set -o pipefail; ssh b sudo tar -C /var/lib/tagma/node -cf - . | tar -C shop/node-1 --no-same-owner --no-same-permissions -xf -) &&
  mkdir -m 700 shop/node-3 && (set -o pipefail; ssh d sudo tar -C /var/lib/tagma/node -cf - . | tar -C shop/node-3 --no-same-owner --no-same-permissions -xf -)`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestNodesThatShareAHostHaveTheirOwnUnits(t *testing.T) {
	cluster := []string{"a:7400", "A:7410", "b:7400"}
	var nodes []Node
	for _, address := range cluster {
		nodes = append(nodes, Node{Dir: "n", Address: address, Displaces: true, Shares: SharesHost(address, cluster)})
	}
	got := Script(append(Start(nodes), Fetch(nodes)...)...)
	for _, want := range []string{
		"ssh a 'sudo mkdir -pm 700 /var/lib/tagma-7410 && ls n/key.pem && sudo systemctl stop tagma-node@7410 && " +
			"sudo mv -T --backup=numbered n /var/lib/tagma-7410/node && sudo systemctl enable --now --no-block tagma-node@7410'",
		"ssh a sudo tar -C /var/lib/tagma-7400/node ",
		"ssh b sudo systemctl stop tagma-node &&",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in\n%s", want, got)
		}
	}
	if SharesHost("a:7400", cluster[:2]) {
		t.Error("a cluster behind one address counts as sharing a host")
	}
}

func TestPortOfFiveDigitsGetsNoDefaultMetrics(t *testing.T) {
	for address, want := range map[string]bool{"a:9999": false, "a:10000": true} {
		got := Node{Dir: "n", Address: address, Shares: true}.Install()
		if strings.Contains(got, "echo TAGMA_METRICS= | sudo tee -a /etc/tagma/node-"+address[2:]+".env) && sudo mv") != want {
			t.Errorf("at %s: %s", address, got)
		}
	}
}
