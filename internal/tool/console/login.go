package console

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/kv"
)

const (
	// clusterRole lets a user see the views of the cluster. It needs no permissions.
	clusterRole = "console"

	confirmInterval = 2 * time.Second
	confirmTimeout  = 2 * time.Second
	// outageGrace is how long a session may see the cluster while the group that keeps the
	// users does not answer. That is when the console is needed most, and a group without
	// a quorum cannot revoke anything.
	outageGrace = time.Hour

	failedLoginTime = 500 * time.Millisecond // hides whether the user exists
	maxLoginBytes   = 8 << 10
)

var (
	errNoSession     = errors.New("log in first")
	errWrongLogin    = errors.New("the user name or the password is wrong")
	errTooManyLogins = errors.New("too many logins have failed")
	errCannotLogIn   = errors.New("the cluster cannot check the login now; the console's log has the reason")
	errNoAnswer      = errors.New("the cluster does not answer; try again later")
)

// need is what a route requires of a session.
type need int

const (
	anyUser      need = iota
	clusterViews      // clusterRole or root
	storedData        // the replicas confirm the login for this very request
)

// gate decides who may use the routes of a console with Options.Login.
type gate struct {
	dialer   *dialer
	now      func() time.Time
	timeout  time.Duration // for confirming a login
	sessions sessions
	attempts attempts
	guesses  *monitorhttp.LoginLog
}

func newGate(d *dialer) *gate {
	return &gate{dialer: d, now: time.Now, timeout: confirmTimeout, sessions: sessions{byToken: map[[32]byte]*session{}}, attempts: attempts{seed: maphash.MakeSeed()},
		guesses: monitorhttp.NewLoginLog(d.options.log())}
}

// CheckLogin refuses a console with Login to which nobody could log in.
func (o Options) CheckLogin(ctx context.Context) error {
	if !o.Login {
		return nil
	}
	d := &dialer{options: o, idleTime: idleTime}
	defer d.close()
	return d.with(func(c *connection) error {
		if err := c.requireKeyValue(); err != nil {
			return err
		}
		result, err := c.client.Execute(ctx, kv.Access{Do: kv.AccessStatus})
		if rules, _ := result.Reply.(kv.AccessReply); err == nil && !rules.Enabled {
			return advice.Usage("add users and run `tagma auth enable` there, or name another --keyspace", "--login: authentication is disabled in keyspace %q", o.keyspace())
		}
		return err
	})
}

// cookie has the port in its name, because browsers share a host's cookies among its ports.
func cookie(r *http.Request, token string) *http.Cookie {
	return &http.Cookie{Name: "__Host-tagma-" + (&url.URL{Host: r.Host}).Port(), Value: token, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode}
}

func tokenOf(r *http.Request) string {
	if c, err := r.Cookie(cookie(r, "").Name); err == nil {
		return c.Value
	}
	return ""
}

// viewer is whom a request is answered for.
type viewer struct {
	User     string `json:"user"`
	Keyspace string `json:"keyspace"` // in which the key browser starts and, with Login, stays
	Login    bool   `json:"login"`
	Cluster  bool   `json:"cluster"` // may see the views of the cluster
	// Unconfirmed says that the keyspace has not answered the last check of the login. It is all
	// that a user without the views of the cluster learns of an outage.
	Unconfirmed bool `json:"unconfirmed,omitempty"`

	salt [16]byte
}

type viewerKey struct{}

func viewerOf(r *http.Request, o Options) viewer {
	if v, ok := r.Context().Value(viewerKey{}).(viewer); ok {
		return v
	}
	return viewer{User: o.User, Keyspace: o.keyspace(), Cluster: true}
}

func (g *gate) describe(w http.ResponseWriter, r *http.Request) {
	reply(w, viewerOf(r, g.dialer.options))
}

// admit passes on the requests whose session has what a route needs.
func (g *gate) admit(n need, next http.Handler) http.Handler {
	if !g.dialer.options.Login {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := g.identify(tokenOf(r), n)
		if err == nil && n == clusterViews && !v.Cluster {
			err = forbidden(fmt.Sprintf("only users with the role %s or root may see the cluster", clusterRole))
		}
		if err != nil {
			fail(w, err)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), viewerKey{}, v)))
	})
}

// identify returns the viewer of a session, after asking the replicas if that is due.
func (g *gate) identify(token string, n need) (viewer, error) {
	s := g.sessions.use(token, g.now())
	if s == nil {
		return viewer{}, errNoSession
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n == storedData || g.now().Sub(s.asked) >= confirmInterval {
		switch err := g.confirm(s); {
		case errors.Is(err, errNoSession):
			g.sessions.end(token)
			s.confirmed = time.Time{} // for requests that wait for the lock
		case err != nil && n == storedData && s.seesCluster:
			return viewer{}, err
		case err != nil && n == storedData: // the cause names nodes and their addresses
			return viewer{}, errNoAnswer
		}
	}
	if g.now().Sub(s.confirmed) > outageGrace {
		return viewer{}, errNoSession
	}
	return viewer{s.user, g.dialer.options.keyspace(), true, s.seesCluster, s.unanswered, s.salt}, nil
}

// confirm asks the replicas whether a login still holds, and for its role. It returns
// errNoSession if they say no, and another error if they do not answer.
func (g *gate) confirm(s *session) (err error) {
	defer func() { s.asked, s.unanswered = g.now(), err != nil }()
	return g.dialer.with(func(c *connection) error {
		ctx, cancel := context.WithTimeout(c.ctx, g.timeout)
		defer cancel()
		result, err := c.client.AsLogin(s.user, s.salt).Execute(ctx, kv.Access{Do: kv.AccessCheck, Role: clusterRole})
		hasRole := err == nil
		if errors.Is(err, kv.CodeDenied) { // a refusal has no login policy
			result, err = c.client.AsLogin(s.user, s.salt).Execute(ctx, kv.Access{Do: kv.AccessCheck})
		}
		rules, _ := result.Reply.(kv.AccessReply)
		if s.asked.IsZero() {
			s.logins = rules.LoginPolicy()
		}
		switch {
		case s.outlived(rules.LoginPolicy(), g.now()):
			return errNoSession
		case err == nil && rules.Enabled:
			s.seesCluster, s.confirmed = hasRole, g.now()
			return nil
		case err == nil, errors.As(err, new(kv.Code)), errors.Is(err, client.ErrDenied):
			return errNoSession
		}
		return err
	})
}

// logIn starts a session. Its answers say nothing about the cluster. The log names no user
// of a failed login, because people type passwords into the wrong field.
func (g *gate) logIn(w http.ResponseWriter, r *http.Request) {
	var form struct{ User, Password string }
	if input.DecodeJSON(http.MaxBytesReader(w, r.Body, maxLoginBytes), &form) != nil || form.User == "" || len(form.User) > kv.MaxName {
		fail(w, badRequest("enter a user name and a password"))
		return
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // the server has set it
	succeeded, wait := g.attempts.begin(attemptFrom(r.RemoteAddr, form.User), g.now())
	if wait > 0 {
		g.guesses.Failed(host, "")
		seconds := int((wait + time.Second - 1) / time.Second)
		w.Header().Set("Retry-After", strconv.Itoa(seconds))
		fail(w, fmt.Errorf("%w; try again in %d s", errTooManyLogins, seconds))
		return
	}
	log, answerAt := g.dialer.options.log(), g.now().Add(failedLoginTime)
	switch s, err := g.open(r.Context(), form.User, form.Password); {
	case errors.Is(err, kv.CodeLoginFailed):
		g.guesses.Failed(host, "")
		time.Sleep(answerAt.Sub(g.now()))
		fail(w, errWrongLogin)
	case err != nil:
		log.Error("cannot check a login", "address", r.RemoteAddr, "error", err)
		fail(w, errCannotLogIn)
	default:
		succeeded()
		g.sessions.end(tokenOf(r))
		log.Info("logged in", "user", s.user, "address", r.RemoteAddr)
		http.SetCookie(w, cookie(r, g.sessions.add(s)))
		reply(w, struct{}{})
	}
}

// open has the replicas check a password.
func (g *gate) open(ctx context.Context, user, password string) (*session, error) {
	s := &session{user: user, began: g.now()}
	err := g.dialer.with(func(c *connection) (err error) {
		if err = c.requireKeyValue(); err == nil {
			s.salt, err = c.client.Login(ctx, user, password)
		}
		return err
	})
	if err == nil {
		err = g.confirm(s)
	}
	return s, err
}

// logOut ends one session. The client key stays logged in, because other sessions may need that.
func (g *gate) logOut(w http.ResponseWriter, r *http.Request) {
	g.sessions.end(tokenOf(r))
	expired := cookie(r, "")
	expired.MaxAge = -1
	http.SetCookie(w, expired)
	reply(w, struct{}{})
}
