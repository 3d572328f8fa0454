package clients

import (
	"context"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// said is what a call of a server answered.
type said struct {
	what   string
	answer proto.Message
	err    string
}

// notes are all that one server said.
type notes []said

func (n *notes) add(what string, answer proto.Message, err error) {
	if normal(nil, answer); err != nil {
		answer = nil
	}
	*n = append(*n, said{what, answer, message(err)})
}

// TestLocksOfTheServer has an etcd and a gateway lock and elect for clients that leave it to
// them, as those of Rust, Java and Erlang do, and compares each answer.
func TestLocksOfTheServer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all [2]notes
	for i, address := range []string{startEtcd(t), startTagma(t)} {
		conn := dial(t, address)
		for _, id := range []int64{7, 8} {
			_, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 60})
			check(t, err)
		}
		lockTwice(ctx, t, conn, &all[i])
		elect(ctx, t, conn, &all[i])
	}
	for i, want := range all[0] {
		if got := all[1][i]; want.err != got.err || !proto.Equal(want.answer, got.answer) {
			t.Errorf("%s: etcd says %s %s\ntagma says %s %s", want.what, prototext.Format(want.answer), want.err, prototext.Format(got.answer), got.err)
		}
	}
}

// lockTwice has one caller wait until another unlocks.
func lockTwice(ctx context.Context, t *testing.T, conn *grpc.ClientConn, n *notes) {
	locks := lockpb.NewLockClient(conn)
	first, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("lock"), Lease: 7})
	n.add("lock", first, err)
	again, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("lock"), Lease: 7})
	n.add("lock again", again, err)
	impatient, cancel := context.WithCancel(ctx)
	defer cancel()
	gaveUp := make(chan error, 1)
	go func() {
		_, err := locks.Lock(impatient, &lockpb.LockRequest{Name: []byte("lock"), Lease: 8})
		gaveUp <- err
	}()
	waiting(ctx, t, conn, 2) // a caller that gave up before its key was written would shift all revisions
	time.AfterFunc(time.Second, cancel)
	if <-gaveUp == nil {
		t.Error("two hold a lock")
	}
	waiting(ctx, t, conn, 1) // nobody any more
	second := make(chan *lockpb.LockResponse, 1)
	go func() {
		r, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("lock"), Lease: 8})
		if err != nil {
			t.Error(err)
		}
		second <- r
	}()
	waiting(ctx, t, conn, 2)
	if len(second) > 0 {
		t.Error("two hold a lock")
	}
	last := write(ctx, t, conn)
	again, err = locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("lock"), Lease: 7})
	if check(t, err); again.Header.Revision < last {
		t.Errorf("a lock that is held at revision %d tells of %d", last, again.Header.Revision)
	}
	out, err := locks.Unlock(ctx, &lockpb.UnlockRequest{Key: first.GetKey()})
	n.add("unlock", out, err)
	other := <-second
	if other.GetHeader().GetRevision() <= last {
		t.Errorf("the next lock, after revision %d, tells of %d: a read there is of before", last, other.GetHeader().GetRevision())
	}
	n.add("the other's lock", &lockpb.LockResponse{Key: other.GetKey()}, nil)
	anonymous, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("another")})
	if err != nil || len(anonymous.Key) <= len("another/") {
		t.Errorf("a lock without a lease: %v, %v", anonymous, err)
	}
}

// TestLargeProposals: what two candidates propose finds no room in one answer, and still one
// of them alone leads.
func TestLargeProposals(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn := dial(t, startTagma(t))
	elections, value := electionpb.NewElectionClient(conn), make([]byte, 1_400_000)
	campaign := func(lease int64, patience time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		_, err := elections.Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("e"), Lease: lease, Value: value})
		return err
	}
	for _, id := range []int64{7, 8} {
		_, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 60})
		check(t, err)
	}
	check(t, campaign(7, time.Minute))
	check(t, campaign(7, time.Minute))
	if campaign(8, 3*time.Second) == nil {
		t.Error("two lead")
	}
}

// TestObserve: who observes an election is told of each thing that the leader proclaims, in
// order, however fast, and then of the next leader.
func TestObserve(t *testing.T) {
	const proclaimed = 64
	for _, address := range []string{startEtcd(t), startTagma(t)} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		conn := dial(t, address)
		elections, name := electionpb.NewElectionClient(conn), []byte("e")
		observed, err := elections.Observe(ctx, &electionpb.LeaderRequest{Name: name})
		check(t, err)
		won, err := elections.Campaign(ctx, &electionpb.CampaignRequest{Name: name})
		check(t, err)
		first, err := observed.Recv()
		check(t, err)
		var proclaiming sync.WaitGroup
		for range proclaimed {
			proclaiming.Go(func() {
				if _, err := elections.Proclaim(ctx, &electionpb.ProclaimRequest{Leader: won.Leader}); err != nil {
					t.Error(err)
				}
			})
		}
		proclaiming.Wait()
		_, err = elections.Resign(ctx, &electionpb.ResignRequest{Leader: won.Leader})
		check(t, err)
		_, err = elections.Campaign(ctx, &electionpb.CampaignRequest{Name: name})
		check(t, err)
		for version := first.Kv.Version + 1; version <= 1+proclaimed; version++ {
			next, err := observed.Recv()
			if check(t, err); next.Kv.Version != version {
				t.Fatalf("%s tells of proclamation %d, not %d", address, next.Kv.Version, version)
			}
		}
		if next, err := observed.Recv(); err != nil || next.Kv.Version != 1 {
			t.Errorf("%s tells %v, %v of the next leader", address, next, err)
		}
	}
}

// write changes something that the lock is for.
func write(ctx context.Context, t *testing.T, conn *grpc.ClientConn) (revision int64) {
	r, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})
	check(t, err)
	return r.Header.Revision
}

// waiting returns once so many hold the lock or wait for it.
func waiting(ctx context.Context, t *testing.T, conn *grpc.ClientConn, n int64) {
	for count := int64(0); count != n; {
		r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("lock/"), RangeEnd: []byte("lock0")})
		check(t, err)
		count = r.Count
	}
}

func elect(ctx context.Context, t *testing.T, conn *grpc.ClientConn, n *notes) {
	elections, name := electionpb.NewElectionClient(conn), []byte("election")
	who, err := elections.Leader(ctx, &electionpb.LeaderRequest{Name: name})
	n.add("nobody", who, err)
	won, err := elections.Campaign(ctx, &electionpb.CampaignRequest{Name: name, Lease: 7, Value: []byte("a")})
	n.add("campaign", won, err)
	observed, err := elections.Observe(ctx, &electionpb.LeaderRequest{Name: name})
	check(t, err)
	who, err = observed.Recv()
	n.add("observed", who, err)
	again, err := elections.Campaign(ctx, &electionpb.CampaignRequest{Name: name, Lease: 7, Value: []byte("b")})
	n.add("campaign again", again, err)
	who, err = observed.Recv()
	n.add("observed again", who, err)
	told, err := elections.Proclaim(ctx, &electionpb.ProclaimRequest{Leader: won.GetLeader(), Value: []byte("c")})
	n.add("proclaim", told, err)
	who, err = elections.Leader(ctx, &electionpb.LeaderRequest{Name: name})
	n.add("leader", who, err)
	_, err = elections.Proclaim(ctx, &electionpb.ProclaimRequest{Leader: &electionpb.LeaderKey{Name: name, Key: won.GetLeader().GetKey(), Rev: won.GetLeader().GetRev()}})
	check(t, err)
	who, err = elections.Leader(ctx, &electionpb.LeaderRequest{Name: name})
	if check(t, err); who.Kv.Lease == 0 {
		t.Error("who leads, and does not say by which lease, leads for ever")
	}
	left, err := elections.Resign(ctx, &electionpb.ResignRequest{Leader: won.GetLeader()})
	n.add("resign", left, err)
	told, err = elections.Proclaim(ctx, &electionpb.ProclaimRequest{Leader: won.GetLeader()})
	n.add("proclaim without leading", told, err)
	told, err = elections.Proclaim(ctx, &electionpb.ProclaimRequest{})
	n.add("proclaim without a key", told, err)
}
