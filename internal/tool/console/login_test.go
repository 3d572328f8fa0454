package console

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// remote is a console with a login, whose clock the test advances.
type remote struct {
	*testing.T
	cluster *testcluster.Standalone
	root    *client.Client
	handler http.Handler
	log     bytes.Buffer
	gate    *gate
	ahead   time.Duration
}

func passwordOf(user string) string { return "secret of " + user }

func newRemote(t *testing.T) *remote {
	c := &remote{T: t, cluster: testcluster.New(nil)}
	t.Cleanup(c.cluster.Close)
	c.root = c.cluster.Client.As(kv.Root)
	o := Options{Client: c.cluster.Options, Login: true, Log: slog.New(slog.NewTextHandler(&c.log, nil))}
	if err := o.CheckLogin(t.Context()); err == nil || !strings.Contains(err.Error(), "authentication is disabled") {
		t.Errorf("without authentication: %v", err)
	}
	for user, role := range map[string]string{kv.Root: kv.Root, "watcher": clusterRole, "app": "reader"} {
		c.change(kv.Access{Do: kv.UserAdd, User: user, Secret: c.secret(passwordOf(user))}, kv.Access{Do: kv.RoleAdd, Role: role}, kv.Access{Do: kv.UserGrant, User: user, Role: role})
	}
	c.change(kv.Access{Do: kv.RoleGrant, Role: "reader", Permission: kv.Permission{Interval: kv.Prefix([]byte("public/")), Read: true}}, kv.Access{Do: kv.AccessEnable})
	_, err := c.cluster.Client.Login(t.Context(), kv.Root, passwordOf(kv.Root))
	check(t, err)
	check(t, o.CheckLogin(t.Context()))
	d := &dialer{options: o, idleTime: idleTime}
	t.Cleanup(d.close)
	start := time.Now()
	c.gate = newGate(d)
	c.gate.now, c.gate.timeout = func() time.Time { return start.Add(c.ahead) }, o.Client.Timeout
	c.handler = new(origin).guard(routes(d, c.gate))
	return c
}

func (c *remote) secret(password string) kv.Secret {
	s, err := client.NewSecret(c.Context(), password)
	check(c.T, err)
	return s
}

func (c *remote) change(ops ...kv.Access) {
	c.Helper()
	for _, op := range ops {
		_, err := c.root.Execute(c.Context(), op)
		check(c.T, err)
	}
}

func (c *remote) send(session *http.Cookie, method, path, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "https://localhost:1/api/"+path, strings.NewReader(body))
	r.Header.Set("Origin", "https://localhost:1")
	if session != nil {
		r.AddCookie(session)
	}
	c.handler.ServeHTTP(w, r)
	return w
}

func (c *remote) try(user, password string) *httptest.ResponseRecorder {
	return c.send(nil, "POST", "login", fmt.Sprintf(`{"user": %q, "password": %q}`, user, password))
}

func (c *remote) logIn(user string) *http.Cookie {
	c.Helper()
	w := c.try(user, passwordOf(user))
	cookies := w.Result().Cookies()
	if len(cookies) != 1 || !cookies[0].Secure || !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteStrictMode {
		c.Fatalf("%s gets the cookies %v: %s", user, cookies, w.Body)
	}
	return cookies[0]
}

// logInInsteadOf logs in from a browser that has a session, which must end.
func (c *remote) logInInsteadOf(old *http.Cookie, user string) *http.Cookie {
	c.Helper()
	w := c.send(old, "POST", "login", fmt.Sprintf(`{"user": %q, "password": %q}`, user, passwordOf(user)))
	if w.Code != http.StatusOK {
		c.Fatalf("%s cannot log in: %s", user, w.Body)
	}
	c.gets(old, http.StatusUnauthorized, "session")
	return w.Result().Cookies()[0]
}

// gets expects one status from several routes.
func (c *remote) gets(session *http.Cookie, want int, paths string) {
	c.Helper()
	for path := range strings.FieldsSeq(paths) {
		if w := c.send(session, "GET", path, ""); w.Code != want {
			c.Errorf("%s: status %d, want %d: %s", path, w.Code, want, w.Body)
		}
	}
}

const clusterRoutes = "activity health doctor unavailable events evidence keyspaces tables clients"

// TestLogin is one story, because a cluster and its users take a while to make.
func TestLogin(t *testing.T) {
	t.Parallel()
	c := newRemote(t)
	_, _, err := c.root.Put(t.Context(), kv.Put{Key: []byte("first")})
	check(t, err)
	testcluster.Await(t, func() error { // times work from the second after the first write
		_, err := c.root.RevisionAt(t.Context(), time.Now().Add(-500*time.Millisecond))
		return err
	})
	root, watcher, app := c.logIn(kv.Root), c.logIn("watcher"), c.logIn("app")
	for _, stranger := range []*http.Cookie{nil, {Name: root.Name, Value: "guess"}} {
		c.gets(stranger, http.StatusUnauthorized, clusterRoutes+" shards session keys history")
	}
	c.gets(root, http.StatusOK, "activity keys")
	c.gets(root, http.StatusForbidden, "keys?keyspace=open keys?table=open keys?keyspace=default/tables/open/ history?table=open&key=YQ")
	c.gets(root, http.StatusNotFound, "receipt?key=YQ")
	c.gets(watcher, http.StatusOK, clusterRoutes)
	c.gets(watcher, http.StatusForbidden, "keys keys?prefix=public/")
	c.gets(app, http.StatusOK, "session keys keys?at=1ms keys?prefix=public/ keys?prefix=public/&at=1ms")
	c.gets(app, http.StatusForbidden, clusterRoutes+" shards keys?prefix=first keys?prefix=first&at=1ms history?key=YQ")

	brief := c.logIn("app")
	c.gate.sessions.use(brief.Value, c.gate.now()).logins.TTLMillis = 1 // as if login-ttl had been turned off since
	c.change(kv.Access{Do: kv.UserRevoke, User: "watcher", Role: clusterRole})
	c.ahead += confirmInterval
	c.gets(brief, http.StatusUnauthorized, "session")
	c.gets(watcher, http.StatusForbidden, "activity")
	c.send(watcher, "POST", "logout", "")
	c.gets(watcher, http.StatusUnauthorized, "session")
	c.change(kv.Access{Do: kv.UserKey, User: "app", Secret: c.secret(passwordOf("app"))})
	again := c.logIn("app") // the client key is logged in again, with another salt
	c.gets(app, http.StatusUnauthorized, "keys?prefix=public/ session")

	c.change(kv.Access{Do: kv.AccessDisable})
	c.gets(again, http.StatusUnauthorized, "keys")
	if w := c.try("app", "anything"); w.Code != http.StatusServiceUnavailable || len(w.Result().Cookies()) > 0 {
		t.Errorf("without authentication: status %d", w.Code)
	}
	c.change(kv.Access{Do: kv.AccessEnable})
	c.failedLoginsAreLimited()
	for _, secret := range []string{"secret of", root.Value} {
		if strings.Contains(c.log.String(), secret) {
			t.Errorf("the log contains %q:\n%s", secret, &c.log)
		}
	}

	c.gets(root, http.StatusUnauthorized, "keys") // authentication has been disabled since its login
	root = c.logIn(kv.Root)
	c.gets(root, http.StatusOK, "keys")
	app = c.logInInsteadOf(c.logIn("watcher"), "app")
	c.cluster.StopAll()
	c.gate.timeout = time.Millisecond
	if w := c.send(app, "GET", "keys?prefix=public/", ""); w.Body.String() != errNoAnswer.Error()+"\n" {
		t.Errorf("a user who may not see the cluster reads %q", w.Body)
	}
	c.gets(root, http.StatusServiceUnavailable, "keys")
	c.ahead += sessionIdleTime - time.Minute
	c.gets(root, http.StatusOK, "session")
	c.ahead += sessionIdleTime - time.Minute
	c.gets(root, http.StatusOK, "session")
	c.ahead += 3 * time.Minute
	c.gets(root, http.StatusUnauthorized, "session")
}

func (c *remote) failedLoginsAreLimited() {
	wrong, unknown := c.try("app", "secret of nobody"), c.try(passwordOf("app"), "app")
	if wrong.Code != http.StatusUnauthorized || unknown.Code != wrong.Code || unknown.Body.String() != wrong.Body.String() {
		c.Errorf("a wrong password gives %q, and an unknown user %q", wrong.Body, unknown.Body)
	}
	_, err := c.cluster.Client.Login(c.Context(), kv.Root, passwordOf(kv.Root)) // disabling authentication has ended the first
	check(c.T, err)
	c.change(kv.Access{Do: kv.AccessDisable}) // so that logins fail without delay
	for range 2 * attemptBurst {
		c.try("app", "guess")
	}
	c.change(kv.Access{Do: kv.AccessEnable})
	if w := c.try("app", "guess"); w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") == "" {
		c.Errorf("after many failures: status %d", w.Code)
	}
	c.ahead += attemptInterval
	c.logIn("app")
}

func TestAttempts(t *testing.T) {
	a, now := &newGate(new(dialer)).attempts, time.Now()
	allowed := func(format, user string) (count int) {
		for i := range 100 {
			if _, wait := a.begin(attemptFrom(fmt.Sprintf(format, i), user), now); wait == 0 {
				count++
			}
		}
		return count
	}
	home := attemptFrom("192.0.2.200:1", "ann")
	for range 100 {
		succeeded, wait := a.begin(home, now)
		if wait > 0 {
			t.Fatal("successful logins are limited")
		}
		succeeded()
	}
	if n := allowed("192.0.2.%d:1", "ann"); n != 2*attemptBurst {
		t.Errorf("many addresses may guess one user's password %d times", n)
	}
	if _, wait := a.begin(home, now); wait > 0 {
		t.Error("guesses elsewhere have locked the user out")
	}
	now = now.Add(time.Hour)
	if n := allowed("[2001:db8::%d]:1", "bob"); n != attemptBurst {
		t.Errorf("one subnet may guess %d times", n)
	}
}

func TestSessionsAreBounded(t *testing.T) {
	all, now := &newGate(new(dialer)).sessions, time.Now()
	other, first := all.add(&session{user: "bob", began: now}), all.add(&session{user: "ann", began: now})
	for range 2 * maxUserSessions {
		all.add(&session{user: "ann", began: now.Add(time.Second)})
	}
	if len(all.byToken) != 1+maxUserSessions || all.use(first, now) != nil {
		t.Errorf("%d sessions", len(all.byToken))
	}
	idle := all.add(&session{user: "cy", began: now})
	if all.use(idle, now.Add(sessionIdleTime+1)) != nil {
		t.Error("an idle session lasts")
	}
	for age := time.Duration(0); age <= sessionLifetime+sessionIdleTime; age += sessionIdleTime {
		if alive := all.use(other, now.Add(age)) != nil; alive != (age <= sessionLifetime) {
			t.Errorf("after %v, a session that is in use is alive: %t", age, alive)
		}
	}
}

func TestSessionsOfManyUsersAreBounded(t *testing.T) {
	all, now := &newGate(new(dialer)).sessions, time.Now()
	oldest := all.add(&session{user: "ann", began: now})
	for i := 1; i < maxSessions; i++ {
		all.byToken[[32]byte{1, byte(i), byte(i >> 8)}] = &session{user: fmt.Sprint(i), began: now, used: now.Add(time.Second)}
	}
	newest := all.add(&session{user: "bob", began: now})
	if len(all.byToken) != maxSessions || all.use(oldest, now) != nil || all.use(newest, now) == nil {
		t.Errorf("%d sessions", len(all.byToken))
	}
}

func TestOriginsWithTLS(t *testing.T) {
	pair, o := testcluster.NewCertificate(t, "console.test").Pair, new(origin)
	_, err := o.watch(&tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &pair, nil }}).GetCertificate(nil)
	check(t, err)
	for _, c := range []struct {
		method, url, origin, site, destination string
		want                                   int
	}{
		{"GET", "console.test:1/api/keys", "", "same-origin", "empty", 200},
		{"GET", "other.test:1/api/keys", "", "same-origin", "empty", 403},
		{"GET", "console.test:1/", "", "cross-site", "document", 200},
		{"GET", "console.test:1/", "", "cross-site", "iframe", 403},
		{"GET", "console.test:1/api/keys", "", "cross-site", "document", 403},
		{"POST", "console.test:1/api/login", "https://console.test:1", "same-origin", "empty", 200},
		{"POST", "console.test:1/api/login", "http://console.test:1", "", "", 403},
		{"POST", "console.test:1/api/login", "https://console.test:2", "", "", 403},
		{"POST", "console.test:1/api/logout", "", "", "", 403},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(c.method, "https://"+c.url, nil)
		r.Header = http.Header{"Origin": {c.origin}, "Sec-Fetch-Site": {c.site}, "Sec-Fetch-Dest": {c.destination}}
		if o.guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r); w.Code != c.want {
			t.Errorf("%+v: status %d", c, w.Code)
		}
	}
	if got := certifiedName(pair.Leaf, "::"); got != "console.test" {
		t.Errorf("a console on all interfaces is called %q", got)
	}
}

func TestLoginTTLEndsASession(t *testing.T) {
	s := &session{began: time.Unix(100, 0)}
	s.logins.TTLMillis, s.logins.Generation = 5000, 1
	off, shortened := s.logins, s.logins
	off.TTLMillis, shortened.Generation = 0, 2
	if s.outlived(off, time.Unix(104, 0)) || !s.outlived(off, time.Unix(105, 0)) || !s.outlived(shortened, s.began) {
		t.Error("a session must last for the TTL with which it began, unless that is shortened")
	}
}
