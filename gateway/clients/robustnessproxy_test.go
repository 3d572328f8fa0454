package clients

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// gatewayFault is what a faultyProxy does wrong, once.
type gatewayFault string

const (
	droppedEvent  gatewayFault = "dropped-event"
	repeatedEvent gatewayFault = "repeated-event"
	staleRead     gatewayFault = "stale-read"
	wrongPastRead gatewayFault = "wrong-past-read"
	lostAnswer    gatewayFault = "lost-answer"

	faultyRevision = 20 // whose first event is dropped or repeated
)

// TestRobustnessCatchesFaults puts a proxy in front of one gateway of TestRobustness. One wrong message
// must fail the checker that is meant to find it. A lost answer breaks no guarantee, and must pass.
func TestRobustnessCatchesFaults(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	for fault, want := range map[gatewayFault]string{
		droppedEvent:  "watch: Failure: broke Reliable",
		repeatedEvent: "watch: Failure: broke Unique",
		staleRead:     "linearization: Failure: illegal",
		wrongPastRead: "serializable: Failure",
		lostAnswer:    "",
	} {
		t.Run(string(fault), func(t *testing.T) {
			gateways := startGatewayPair(t, dir, string(fault))
			proxy := &faultyProxy{gateway: dial(t, gateways.addresses[1]), fault: fault, lastPut: map[string]int64{}}
			// Nothing is compacted, because that could end the watch or refuse the read that has the fault.
			run := startRobustnessRun(t, traffic.EtcdPut, []string{gateways.addresses[0], proxy.listen(t)})
			run.advance()
			testcluster.Until(t, "an occasion for the fault", proxy.hasInjected)
			err := judgeRobustness(t, traffic.EtcdPut, run.finish())
			if want == "" {
				check(t, err)
			} else if err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("the verdict is %v, want %q", err, want)
			}
		})
	}
}

// faultyProxy passes every gRPC call on to a gateway, and injects its fault into one of them.
type faultyProxy struct {
	gateway *grpc.ClientConn
	fault   gatewayFault

	mu       sync.Mutex
	injected bool
	lastPut  map[string]int64 // by client address: the revision of its last answered put
}

// proxiedCall is what the proxy knows about one call. The proxy's mutex guards it.
type proxiedCall struct {
	client        string
	watchesAll    bool  // it is the lasting watch, which sees what follows the fault
	staleRevision int64 // that the answer must show; 0 leaves it as it is
}

func (p *faultyProxy) listen(t *testing.T) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error { return p.forward(stream) }))
	go func() { _ = server.Serve(listener) }() // it ends with Stop
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func (p *faultyProxy) hasInjected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.injected
}

// inject reports whether this is the moment for a fault. The caller holds the mutex.
func (p *faultyProxy) inject(fault gatewayFault) bool {
	if p.fault != fault || p.injected {
		return false
	}
	p.injected = true
	return true
}

// messagesOf returns empty messages for a method. An Empty passes any other message on as unknown fields.
func messagesOf(method string) (request, response proto.Message) {
	switch method {
	case pb.KV_Range_FullMethodName:
		return &pb.RangeRequest{}, &pb.RangeResponse{}
	case pb.KV_Put_FullMethodName:
		return &pb.PutRequest{}, &pb.PutResponse{}
	case pb.Watch_Watch_FullMethodName:
		return &pb.WatchRequest{}, &pb.WatchResponse{}
	}
	return &emptypb.Empty{}, &emptypb.Empty{}
}

func (p *faultyProxy) forward(client grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(client)
	from, _ := peer.FromContext(client.Context())
	call := &proxiedCall{client: from.Addr.String()}
	gateway, err := p.gateway.NewStream(client.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	go func() {
		defer func() { _ = gateway.CloseSend() }() // RecvMsg reports the errors of a stream
		for {
			request, _ := messagesOf(method)
			if client.RecvMsg(request) != nil {
				return
			}
			p.alterRequest(call, request)
			if gateway.SendMsg(request) != nil {
				return
			}
		}
	}()
	for {
		_, response := messagesOf(method)
		if err := gateway.RecvMsg(response); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		send, err := p.alterResponse(call, response)
		if send {
			err = client.SendMsg(response)
		}
		if err != nil {
			return err
		}
	}
}

func (p *faultyProxy) alterRequest(call *proxiedCall, request proto.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := request.(type) {
	case *pb.WatchRequest:
		if string(r.GetCreateRequest().GetRangeEnd()) == "\x00" {
			call.watchesAll = true
		}
	case *pb.RangeRequest:
		if put := p.lastPut[call.client]; r.Revision == 0 && put > 0 && p.inject(staleRead) {
			// The answer was true just before this client's own put.
			r.Revision, call.staleRevision = put-1, put-1
		} else if r.Revision > 1 && len(r.RangeEnd) > 0 && p.inject(wrongPastRead) {
			r.Revision-- // every revision changes the listed keys
		}
	}
}

func (p *faultyProxy) alterResponse(call *proxiedCall, response proto.Message) (send bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := response.(type) {
	case *pb.PutResponse:
		if p.inject(lostAnswer) {
			return false, grpcstatus.Error(codes.Unknown, "the proxy has lost the answer")
		}
		p.lastPut[call.client] = r.Header.Revision
	case *pb.RangeResponse:
		if call.staleRevision != 0 {
			r.Header.Revision = call.staleRevision
		}
	case *pb.WatchResponse:
		i := slices.IndexFunc(r.Events, func(e *mvccpb.Event) bool { return e.Kv.ModRevision == faultyRevision })
		switch {
		case i < 0 || !call.watchesAll:
		case p.inject(droppedEvent):
			r.Events = slices.Delete(r.Events, i, i+1)
			return len(r.Events) > 0, nil // a response without events would be a progress notification
		case p.inject(repeatedEvent):
			r.Events = slices.Insert(r.Events, i, r.Events[i])
		}
	}
	return true, nil
}
