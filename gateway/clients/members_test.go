package clients

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestMembers: a client that asks one gateway where the members are learns of the other too,
// and goes on there when the first is gone.
func TestMembers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	other := "http://" + startTagmaIn(t, dir)
	const own = "http://127.0.0.1:1"
	address, _ := startGateway(t, dir, "--advertise", own, "--advertise", other)
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialTimeout: time.Minute})
	check(t, err)
	defer c.Close()
	list, err := c.MemberList(t.Context())
	check(t, err)
	if len(list.Members) != 2 || list.Members[0].ID == list.Members[1].ID ||
		!slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.ID == list.Header.MemberId && m.ClientURLs[0] == own }) {
		t.Errorf("member %x names %v", list.Header.MemberId, list.Members)
	}
	check(t, c.Sync(t.Context()))
	if !slices.Contains(c.Endpoints(), other) {
		t.Errorf("the client knows %v", c.Endpoints())
	}
	_, err = c.Put(t.Context(), "a", "1") // nobody is at port 1
	check(t, err)
}
