package console

import (
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/tagma-db/tagma/machine"
)

const (
	sessionIdleTime = 30 * time.Minute
	sessionLifetime = 12 * time.Hour
	maxUserSessions = 16
	maxSessions     = 4096
)

// session is one browser's login.
type session struct {
	user  string
	salt  [16]byte // of the password, so that a new one ends the session
	began time.Time
	used  time.Time // guarded by sessions.mu

	mu          sync.Mutex          // held while the replicas are asked
	logins      machine.LoginPolicy // as of the first confirmation
	seesCluster bool
	unanswered  bool      // the last check has failed
	confirmed   time.Time // when the replicas last confirmed the login
	asked       time.Time // when they last answered or timed out
}

// sessions are found by the hash of their token, so that the time of a lookup reveals no token.
type sessions struct {
	mu      sync.Mutex
	byToken map[[sha256.Size]byte]*session // at most maxSessions
}

func (s *session) expired(now time.Time) bool {
	return now.Sub(s.used) > sessionIdleTime || now.Sub(s.began) > sessionLifetime
}

// outlived reports whether login-ttl has ended the session. The replicas cannot tell, because they
// know one login for all of a user's sessions. The caller holds s.mu.
func (s *session) outlived(present machine.LoginPolicy, now time.Time) bool {
	return present.Generation > s.logins.Generation || s.logins.TTLMillis != 0 && now.Sub(s.began).Milliseconds() >= s.logins.TTLMillis
}

// add returns the token of a new session. At a limit, it ends the least recently used
// session of the same user or, if the user has none, of anybody.
func (all *sessions) add(s *session) (token string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	var oldest, oldestOwn [sha256.Size]byte
	own := 0
	for id, x := range all.byToken {
		if x.expired(s.began) {
			delete(all.byToken, id)
			continue
		}
		if y := all.byToken[oldest]; y == nil || x.used.Before(y.used) {
			oldest = id
		}
		if x.user != s.user {
			continue
		}
		if own++; own == 1 || x.used.Before(all.byToken[oldestOwn].used) {
			oldestOwn = id
		}
	}
	if full := len(all.byToken) >= maxSessions; own >= maxUserSessions || full && own > 0 {
		delete(all.byToken, oldestOwn)
	} else if full {
		delete(all.byToken, oldest)
	}
	token, s.used = rand.Text(), s.began
	all.byToken[sha256.Sum256([]byte(token))] = s
	return token
}

// use returns the session of a token, or nil.
func (all *sessions) use(token string, now time.Time) *session {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byToken[sha256.Sum256([]byte(token))]
	if s == nil || s.expired(now) {
		return nil
	}
	s.used = now
	return s
}

func (all *sessions) end(token string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.byToken, sha256.Sum256([]byte(token)))
}
