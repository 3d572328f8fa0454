package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"path"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

// Listener is one of a gateway's addresses.
type Listener struct {
	net.Listener
	Plaintext bool // serve it without Options.TLS; only for loopback addresses and Unix sockets
}

// Serve answers connections of a listener until Close or Shutdown; it closes the listener.
func (g *Gateway) Serve(l net.Listener) error { return g.ServeAll(Listener{Listener: l}) }

// ServeAll is Serve for several listeners. Call one of the two, once.
func (g *Gateway) ServeAll(listeners ...Listener) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go g.quorum.run(ctx, g.o.Client)
	go g.leader.run(ctx)
	g.watching.Do(g.watchOutages)
	defer g.process.enforce()()
	defer fdlimit.Process.Hold(len(listeners))()
	ended := make(chan error, 2+len(listeners))
	var serving sync.WaitGroup
	serving.Go(func() { ended <- g.grpc.Serve(g.ports.grpc) })
	serving.Go(func() { ended <- g.http.Serve(g.ports.http) })
	for _, given := range listeners {
		var l net.Listener = directly{given.Listener}
		if g.o.TLS != nil && !given.Plaintext {
			l = tls.NewListener(l, byProtocol(g.o.TLS))
		}
		serving.Go(func() { ended <- g.ports.serve(g.running, l) })
	}
	err := <-ended
	if g.running.Err() == nil {
		g.Close()
	}
	<-g.ports.over
	serving.Wait()
	if errors.Is(err, net.ErrClosed) || errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// Close ends all calls.
func (g *Gateway) Close() {
	g.stop()
	_ = g.http.Close() // its listener is a queue, which cannot fail
	_ = g.self.Close() // it fails only the second time
	g.grpc.Stop()
	_ = g.ports.Close() // likewise
}

// Shutdown stops accepting connections, lets the calls in flight finish, and then closes the
// gateway, at the latest when ctx ends. Watches and other open-ended calls end at once with
// Unavailable, after which etcd's clients resume them elsewhere.
func (g *Gateway) Shutdown(ctx context.Context) {
	defer g.Close()
	defer context.AfterFunc(ctx, g.Close)()
	g.stop()
	g.ports.awaitFirstCalls(ctx)
	_ = g.http.Shutdown(ctx) // first, because JSON calls pass through the gRPC server; fails only with ctx
	g.grpc.GracefulStop()
}

// untilShutdown runs a call that would never finish by itself.
func (g *Gateway) untilShutdown(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.running, cancel)()
	err := call(ctx)
	if g.running.Err() != nil {
		return rpctypes.ErrGRPCStopped
	}
	return err
}

func openEnded(method string) bool {
	name := path.Base(method)
	return name == "Watch" || name == "LeaseKeepAlive" || name == "Observe"
}

func (g *Gateway) endAtShutdown(server any, stream grpc.ServerStream, call *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if !openEnded(call.FullMethod) {
		return handle(server, stream)
	}
	return g.untilShutdown(stream.Context(), func(ctx context.Context) error { return handle(server, contextStream{stream, ctx}) })
}
