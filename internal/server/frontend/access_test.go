package frontend

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestEveryKeyspaceNeedsAuthenticationForOtherHosts(t *testing.T) {
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	o := Options{Cert: "cert", Key: "key", Serve: []string{"near=127.0.0.1:1", "far=gateway:2"}}
	all, err := o.sites()
	if err != nil {
		t.Fatal(err)
	}
	if err := o.checkAccess(t.Context(), cluster.Client, all[0]); err != nil {
		t.Errorf("a keyspace on loopback: %v", err)
	}
	if err := o.checkAccess(t.Context(), cluster.Client, all[1]); err == nil || !strings.Contains(err.Error(), "--serve far=gateway:2: authentication is disabled") {
		t.Errorf("a keyspace for other hosts: %v", err)
	}
}
