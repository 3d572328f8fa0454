package live

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// insider is the replica whose key hostile replicas use; it runs beside them.
const insider = 3

// attacker is a process of its own, so that its CPU time can be told.
type attacker struct {
	ctx     context.Context
	dir     string
	genesis *client.Genesis
	cfg     *message.Config
	share   float64 // of all processors, for burn
}

// attackers do what they do until their process is killed.
var attackers = map[string]func(*attacker) error{
	"burn":               (*attacker).burn,
	"invalid-signatures": (*attacker).invalidSignatures,
	"retransmission":     (*attacker).retransmission,
	"neighbour":          (*attacker).neighbour,
	"light-neighbour":    (*attacker).lightNeighbour,
	"valid-flood":        (*attacker).validFlood,
	"junk":               (*attacker).junk,
	"fetches":            (*attacker).fetches,
	"view-changes":       (*attacker).viewChanges,
	"watches":            (*attacker).watches,
	"slow-loris":         (*attacker).slowLoris,
	"handshakes":         (*attacker).handshakes,
	"strangers":          (*attacker).strangers,
	"connections":        (*attacker).connections,
	"sessions":           (*attacker).sessions,
}

func attackerCmd() *cobra.Command {
	a := &attacker{}
	cmd := &cobra.Command{Use: "attacker NAME FOLDER", Hidden: true, Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			do := attackers[args[0]]
			if do == nil {
				return fmt.Errorf("no attacker is called %q", args[0])
			}
			a.ctx, a.dir = cmd.Context(), args[1]
			if a.genesis, err = client.ReadGenesis(filepath.Join(a.dir, "client", client.GenesisFile)); err != nil {
				return err
			}
			if a.cfg, err = a.genesis.Config(); err != nil {
				return err
			}
			return do(a)
		}}
	cmd.Flags().Float64Var(&a.share, "share", 0, "fraction of total CPU capacity to consume")
	return cmd
}

// burn takes a share of the processors and does nothing with it.
func (a *attacker) burn() error {
	cores := runtime.NumCPU()
	began := time.Now()
	var spent atomic.Int64 // by all, as threads of one process
	for range cores {
		go func() {
			runtime.LockOSThread()
			for a.ctx.Err() == nil {
				if float64(spent.Load()) > a.share*float64(cores)*float64(time.Since(began)) {
					async.Sleep(a.ctx, time.Millisecond)
					continue
				}
				before := threadTime()
				for range 200_000 {
				}
				spent.Add(int64(threadTime() - before))
			}
		}()
	}
	<-a.ctx.Done()
	return nil
}

func (a *attacker) key(folder string) (ed25519.PrivateKey, error) {
	return client.ReadKey(filepath.Join(a.dir, folder, client.KeyFile))
}

// links connects count times to each replica; what comes back is thrown away.
func (a *attacker) links(key ed25519.PrivateKey, count int) ([]*transport.Link, error) {
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return nil, err
	}
	inbox := transport.NewInbox(0)
	go func() {
		for range inbox.Ready() {
			inbox.Drain(nil, 1<<20)
		}
	}()
	var links []*transport.Link
	for id, member := range a.cfg.Members {
		if transport.Key(member) == identity.Key() {
			continue
		}
		for range count {
			links = append(links, transport.Dial(transport.DialOptions{Address: a.genesis.Nodes[id].Address, Want: transport.Key(member), Identity: identity, Inbox: inbox}))
		}
	}
	return links, nil
}

// flood sends what next makes on all links, as fast as they take it.
func (a *attacker) flood(key ed25519.PrivateKey, count int, next func(n int) *wire.Frame) error {
	links, err := a.links(key, count)
	if err != nil {
		return err
	}
	for n := 0; a.ctx.Err() == nil; n++ {
		f, taken := next(n).Raw(), false
		for _, l := range links {
			taken = l.Send(f) || taken
		}
		if !taken {
			async.Sleep(a.ctx, time.Millisecond)
		}
	}
	return nil
}

// header is that of a frame by the insider.
func (a *attacker) header(kind message.Kind) wire.Header {
	return wire.Header{Kind: uint8(kind), Cluster: a.cfg.Cluster, Group: a.cfg.Group, Epoch: a.cfg.Epoch, Author: insider}
}

// request is a valid one of the second client.
func (a *attacker) request(key ed25519.PrivateKey, session message.SessionID, number uint64) *wire.Frame {
	op := kv.Put{Key: fmt.Appendf(nil, "attack/%d", number), Value: []byte("x")}.Encode()
	return message.NewRequest(a.cfg, auth.NewSigner(key), message.Request{Keyspace: []byte("attack"), Session: session, Number: number}, [][]byte{op}).Frame()
}

func newSession() (id message.SessionID) {
	rand.Read(id[:])
	binary.BigEndian.PutUint64(id[:8], uint64(time.Now().UnixMilli()))
	return id
}

func random64([]byte) []byte {
	signature := make([]byte, 64)
	rand.Read(signature)
	return signature
}

// invalidSignatures is a client with 64 connections whose requests nobody signed.
func (a *attacker) invalidSignatures() error {
	key, err := a.key("client-1")
	if err != nil {
		return err
	}
	f := a.request(key, newSession(), 1)
	return a.flood(key, 16, func(int) *wire.Frame { return wire.EncodeSigned(f.Header, f.Body, random64) })
}

// retransmission repeats requests that were executed long ago.
func (a *attacker) retransmission() error {
	key, err := a.key("client-1")
	if err != nil {
		return err
	}
	var old []*wire.Frame
	session := newSession()
	for number := range uint64(32) {
		old = append(old, a.request(key, session, number+1))
	}
	return a.flood(key, 1, func(n int) *wire.Frame { return old[n%len(old)] })
}

// neighbour is a client that does what the honest one does.
func (a *attacker) neighbour() error { return a.put(1, 64, 0) }

// lightNeighbour is a client that is nearly idle. It should cost the honest one little.
func (a *attacker) lightNeighbour() error { return a.put(1, 1, 20*time.Millisecond) }

// validFlood is a client that asks for as much as it can.
func (a *attacker) validFlood() error { return a.put(4, 256, 0) }

func (a *attacker) put(sessions, each int, rest time.Duration) error {
	var done atomic.Int64
	var callers sync.WaitGroup
	for range sessions {
		c, err := client.Open(client.Options{Dir: filepath.Join(a.dir, "client-1"), Keyspace: "attack"})
		if err != nil {
			return err
		}
		for caller := range each {
			callers.Go(func() {
				for a.ctx.Err() == nil {
					_, _, err := c.Put(a.ctx, kv.Put{Key: fmt.Appendf(nil, "attack/%d", caller), Value: make([]byte, 128)})
					if err == nil && done.Add(1)%putsPerByte == 0 {
						fmt.Print(".")
					}
					if rest > 0 {
						async.Sleep(a.ctx, rest)
					}
				}
			})
		}
	}
	callers.Wait()
	return nil
}

// standing follows where the group is, for votes that look current.
func (a *attacker) standing() (func() (view, seq uint64), error) {
	c, err := client.Open(client.Options{Dir: a.dir})
	if err != nil {
		return nil, err
	}
	var view, seq atomic.Uint64
	look := func() {
		ctx, cancel := context.WithTimeout(a.ctx, time.Second)
		defer cancel()
		for _, p := range c.Probe(ctx) {
			if p.Report != nil {
				view.Store(max(view.Load(), uint64(p.Report.View)))
				seq.Store(max(seq.Load(), uint64(p.Report.Executed)))
			}
		}
	}
	look()
	go func() {
		for async.Sleep(a.ctx, 50*time.Millisecond) {
			look()
		}
	}()
	return func() (uint64, uint64) { return view.Load(), seq.Load() }, nil
}

// junk is a replica whose votes for the next slots carry signatures that do not verify.
func (a *attacker) junk() error {
	key, err := a.key(fmt.Sprint("node-", insider))
	if err != nil {
		return err
	}
	now, err := a.standing()
	if err != nil {
		return err
	}
	return a.flood(key, 1, func(n int) *wire.Frame {
		view, seq := now()
		var w wire.Writer
		w.U64(view)
		w.U64(seq + 1 + uint64(n%32))
		w.Raw(random64(nil)[:32])
		return wire.EncodeSigned(a.header(message.KindPrepare), w.B, random64)
	})
}

// fetches is a replica that asks for bodies, for the state and for where others stand.
func (a *attacker) fetches() error {
	key, err := a.key(fmt.Sprint("node-", insider))
	if err != nil {
		return err
	}
	now, err := a.standing()
	if err != nil {
		return err
	}
	return a.flood(key, 1, func(n int) *wire.Frame {
		view, seq := now()
		var w wire.Writer
		switch n % 3 {
		case 0:
			w.U16(message.MaxFetch)
			for range message.MaxFetch / 2 {
				w.Raw(random64(nil))
			}
			return wire.Encode(a.header(message.KindFetch), w.B)
		case 1:
			q := message.StateFetch{ID: uint64(n), Seq: message.Seq(seq)}
			return q.Frame(a.cfg, insider)
		}
		w.U64(view)
		w.Bool(true)
		w.U64(0)
		w.U64(seq - min(seq, 100)) // executed
		w.Raw(make([]byte, 32))
		w.U64(0)
		w.Bool(true) // an answer is wanted
		w.U64(0)
		w.U16(0)
		return wire.Encode(a.header(message.KindStatus), w.B)
	})
}

// viewChanges is a replica that leaves one view after the other.
func (a *attacker) viewChanges() error {
	key, err := a.key(fmt.Sprint("node-", insider))
	if err != nil {
		return err
	}
	now, err := a.standing()
	if err != nil {
		return err
	}
	signer := auth.NewSigner(key)
	return a.flood(key, 1, func(n int) *wire.Frame {
		view, _ := now()
		var w wire.Writer
		w.U64(view + 1 + uint64(n))
		w.U16(0) // no stable certificate
		w.U16(0) // nothing prepared
		return wire.EncodeSigned(a.header(message.KindViewChange), w.B, signer.Sign)
	})
}

// watches has ten thousand watches on what nobody writes, through a gateway of its own,
// and a hundred on what the honest client writes, whose events it does not read.
func (a *attacker) watches() error {
	c, err := client.Open(client.Options{Dir: filepath.Join(a.dir, "client-1")})
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	g, err := gateway.New(gateway.Options{Client: c, Advertise: "http://" + l.Addr().String()})
	if err != nil {
		return err
	}
	go g.Serve(l)
	watch := func(keys ...string) (pb.Watch_WatchClient, error) {
		conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		stream, err := pb.NewWatchClient(conn).Watch(a.ctx)
		for _, key := range keys {
			if err == nil {
				err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: kv.Prefix([]byte(key)).End}}})
			}
		}
		return stream, err
	}
	for i := range 100 {
		if _, err := watch("k"); err != nil {
			return err
		}
		idle := make([]string, 100)
		for n := range idle {
			idle[n] = fmt.Sprintf("idle/%d/%d", i, n)
		}
		stream, err := watch(idle...)
		if err != nil {
			return err
		}
		go func() {
			for err == nil {
				_, err = stream.Recv()
			}
		}()
	}
	<-a.ctx.Done()
	return nil
}

// slowLoris holds thousands of connections that never finish a handshake.
func (a *attacker) slowLoris() error {
	const connections = 5000
	var callers sync.WaitGroup
	for i := range connections {
		callers.Go(func() {
			for async.Sleep(a.ctx, time.Duration(i%1000)*time.Millisecond) {
				c, err := net.DialTimeout("tcp", a.genesis.Nodes[i%len(a.genesis.Nodes)].Address, 5*time.Second)
				if err != nil {
					continue
				}
				c.Write([]byte{22, 3, 1}) // the first bytes of a hello
				c.Read(make([]byte, 1))   // until the other end has enough
				c.Close()
			}
		})
	}
	callers.Wait()
	return nil
}

// handshakes connects with a valid key, and goes.
func (a *attacker) handshakes() error {
	key, err := a.key("client-1")
	if err != nil {
		return err
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return err
	}
	inbox := transport.NewInbox(0)
	var callers sync.WaitGroup
	for i := range 64 {
		to := i % len(a.cfg.Members)
		callers.Go(func() {
			for a.ctx.Err() == nil {
				up := make(chan struct{}, 1)
				l := transport.Dial(transport.DialOptions{Address: a.genesis.Nodes[to].Address, Want: transport.Key(a.cfg.Members[to]), Identity: identity, Inbox: inbox,
					Up: func(*transport.Link) { up <- struct{}{} }})
				select {
				case <-up:
				case <-time.After(time.Second):
				}
				l.Close()
			}
		})
	}
	callers.Wait()
	return nil
}
