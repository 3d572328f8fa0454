package gateway

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

var errNotDelegate = status.Error(codes.PermissionDenied,
	"tagma: this gateway may not name users by certificate; it needs a client key with the delegate right, or log in with a password")

func tokenOf(ctx context.Context) (token string, ok bool) {
	for _, field := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if values := metadata.ValueFromIncomingContext(ctx, field); len(values) > 0 {
			return strings.TrimPrefix(values[0], "Bearer "), true
		}
	}
	return "", false
}

// local identifies a caller without asking the cluster: by its token, or else by
// its certificate. Without either, the caller is anonymous.
func (u *users) local(ctx context.Context) (login, error) {
	token, ok := tokenOf(ctx)
	if !ok {
		if c := connectionOf(ctx); u.certAuth && c != nil && c.certName != "" {
			return login{c.certName, kv.DelegatedSalt()}, nil
		}
		return login{}, nil
	}
	s, err := u.sessionOf(token)
	return s.login, err
}

func (u *users) sessionOf(token string) (session, error) {
	s, ok := u.tokens.use(token)
	if !ok {
		if s, ok = u.open(token); ok {
			u.tokens.add(token, s)
		}
	}
	if !ok || s.ended || u.terms.over(s.term) {
		return session{}, rpctypes.ErrGRPCInvalidAuthToken
	}
	return s, nil
}

// whileValid runs a stream of an identified caller until the term of its token is over.
func (u *users) whileValid(ctx context.Context, who login, call func(context.Context) error) error {
	term, ok := u.termOf(ctx, who)
	if !ok {
		return call(ctx)
	}
	return u.terms.during(ctx, term, call)
}

// untilLoginsEnd is whileValid for the watches of a keyspace, which outlive the expiry of their token
// as they do in etcd. They still end when a change of login-ttl ends all logins.
func (u *users) untilLoginsEnd(ctx context.Context, who login, call func(context.Context) error) error {
	term, ok := u.termOf(ctx, who)
	if !ok {
		return call(ctx)
	}
	return u.terms.during(ctx, tokenTerm{generation: term.generation}, call)
}

// termOf returns the term of an identified caller's token, if it has one.
func (u *users) termOf(ctx context.Context, who login) (tokenTerm, bool) {
	token, ok := tokenOf(ctx)
	if !ok || who.user == "" {
		return tokenTerm{}, false
	}
	s, ok := u.tokens.use(token)
	if !ok { // the cache is full
		_, s.term = splitToken(token)
	}
	return s.term, true
}

// newTerm asks the cluster for the term of a login that follows, and whether it needs logins.
func (u *users) newTerm(ctx context.Context) (t tokenTerm, authEnabled bool, _ error) {
	floor, _ := u.terms.current()
	result, err := u.client.Execute(u.client.ControlPlane().Soon(ctx), kv.Access{Do: kv.AccessStatus})
	rules, _ := result.Reply.(kv.AccessReply)
	return u.terms.begin(rules.LoginPolicy(), floor), rules.Enabled, err
}

// of is local, but also accepts a token that a gateway with another key issued.
func (u *users) of(ctx context.Context) (login, error) {
	who, invalid := u.local(ctx)
	if invalid == nil {
		return who, nil
	}
	token, _ := tokenOf(ctx)
	if s, _ := u.tokens.use(token); s.ended {
		return login{}, invalid
	}
	if len(token) < minToken || len(token) > maxToken || !u.failures.allow(hostOf(ctx)) {
		return login{}, invalid
	}
	_, stated := splitToken(token)
	if stated != (tokenTerm{}) && u.terms.over(stated) {
		return login{}, invalid
	}
	// Clients keep sending a token after authentication is disabled; a read is cheaper than a login.
	term, enabled, err := u.newTerm(ctx)
	if !enabled {
		return login{}, cmp.Or(asStatus(ctx, err), invalid)
	}
	user, salt, err := u.client.LoginWithToken(u.client.ControlPlane().Soon(ctx), token)
	var refused kv.Code
	if errors.As(err, &refused) {
		u.failures.fail(hostOf(ctx))
		return login{}, invalid
	} else if err != nil {
		return login{}, asStatus(ctx, err)
	}
	who = login{user, salt}
	term.end = min(cmp.Or(term.end, stated.end), cmp.Or(stated.end, term.end))
	u.tokens.add(token, session{login: who, term: term})
	return who, nil
}

// issue returns a token for a login. With full disks it cannot
// be shared, and is valid only at gateways with this client key.
func (u *users) issue(ctx context.Context, who login, term tokenTerm) (string, error) {
	token := u.token(who, term)
	err := who.as(u.client).ShareLogin(ctx, token)
	var refused kv.Code
	if err == nil || errors.As(err, &refused) || errors.Is(err, client.ErrNoSpace) {
		return token, nil
	}
	return "", asStatus(ctx, err)
}
