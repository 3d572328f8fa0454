package gateway

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const authDisabledText = "tagma: authentication is disabled, so this gateway refuses all calls; run `tagma auth enable`, or restart the gateway with --cacert"

var errAuthDisabled = status.Error(codes.PermissionDenied, authDisabledText)

// RequireAuth makes the gateway refuse all calls, and fail its readiness checks, while the keyspace has authentication disabled,
// which it notices within about a second. It is for a gateway that other hosts reach without a certificate. Call it before Serve.
func (g *Gateway) RequireAuth() { g.requireAuth = true }

// checkAuth applies RequireAuth.
func (g *Gateway) checkAuth(context.Context) error {
	if g.requireAuth && g.quorum.sawAuthDisabled() {
		return errAuthDisabled
	}
	return nil
}

// whileAuthEnabled runs a stream for as long as checkAuth allows.
func (g *Gateway) whileAuthEnabled(ctx context.Context, call func(context.Context) error) error {
	if !g.requireAuth {
		return call(ctx)
	}
	return g.quorum.rules.while(ctx, g.checkAuth, func(ctx context.Context) error {
		if err := g.checkAuth(ctx); err != nil { // only now, so that no change is missed
			return err
		}
		return call(ctx)
	})
}

// whileOpen runs a watch of the HTTP API until the gateway no longer serves calls.
func (g *Gateway) whileOpen(ctx context.Context, call func(context.Context) error) error {
	return g.untilShutdown(ctx, func(ctx context.Context) error { return g.whileAuthEnabled(ctx, call) })
}

// requireAuthUnary never interrupts a call, because its error would claim that a write was not done.
func (g *Gateway) requireAuthUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if err := g.checkAuth(ctx); err != nil {
		return nil, err
	}
	return handle(ctx, request)
}

func (g *Gateway) requireAuthStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	return g.whileAuthEnabled(stream.Context(), func(ctx context.Context) error { return handle(server, contextStream{stream, ctx}) })
}
