package gateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/kv"
)

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestCallersShareOneQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var questions atomic.Int64
		s := sharedRead[time.Time]{ask: func(context.Context) (time.Time, error) {
			questions.Add(1)
			asked := time.Now()
			<-time.After(3 * time.Millisecond)
			return asked, nil
		}}
		var callers sync.WaitGroup
		for range 1000 {
			callers.Go(func() {
				called := time.Now()
				if asked, err := s.get(t.Context(), 0); err != nil || asked.Before(called) {
					t.Errorf("an answer from %v before the call, %v", called.Sub(asked), err)
				}
			})
			<-time.After(time.Millisecond)
		}
		if callers.Wait(); questions.Load() > 11 {
			t.Errorf("%d questions in a second", questions.Load())
		}
	})
}

func TestOnlyARefusalEndsAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m rulesMonitor
		verdicts, ended := make(chan error), make(chan error, 1)
		change := func(rules int64) { m.observe(kv.Result{Reply: kv.AccessReply{Enabled: true, Rules: rules}}, nil) }
		go func() {
			ended <- m.while(t.Context(), func(context.Context) error { return <-verdicts }, func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		synctest.Wait()
		change(1)
		verdicts <- nil
		change(2)
		verdicts <- errors.New("timed out")
		verdicts <- kv.CodeDenied // asked again without another change
		if err := <-ended; err != kv.CodeDenied {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

func TestFailedTokenLoginsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l failureLimiter
		tried := 0
		for range 1000 {
			if pass(10 * time.Millisecond); l.allow() {
				tried++
				l.fail()
			}
		}
		if pass(time.Second); tried < 50 || tried > 67 || !l.allow() {
			t.Errorf("%d logins in 10 s; allowed afterwards: %v", tried, l.allow())
		}
	})
}

func TestAnotherGatewayLeadsWithinFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := members(Options{Advertise: "a", Others: []string{"b", "c"}})
		var hung sync.Map
		var monitors []*leaderMonitor
		for _, self := range all {
			m := newLeaderMonitor(all, self.ID, nil)
			m.ready = func(ctx context.Context, url string) bool {
				if _, ok := hung.Load(url); ok {
					<-ctx.Done()
				}
				return ctx.Err() == nil
			}
			monitors = append(monitors, m)
			go m.run(t.Context())
		}
		expect := func(leader int) {
			t.Helper()
			pass(5 * time.Second)
			for i := leader; i < len(all); i++ {
				if monitors[i].leader() != all[leader].ID {
					t.Errorf("gateway %d does not name gateway %d", i, leader)
				}
			}
		}
		for i := range all {
			expect(i)
			hung.Store(all[i].ClientURLs[0], true)
		}
		hung.Clear()
		expect(0)
	})
}

func TestReadinessOfAnotherGateway(t *testing.T) {
	var code atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(code.Load())) }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	trusting := &tls.Config{ClientCAs: x509.NewCertPool()}
	trusting.ClientCAs.AddCert(server.Certificate())
	reloaded := &tls.Config{ClientCAs: x509.NewCertPool(), GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return trusting, nil }}
	for _, x := range []struct {
		code int64
		own  *tls.Config
		want bool
	}{{200, trusting, true}, {503, trusting, false}, {503, reloaded, false}, {200, &tls.Config{ClientCAs: x509.NewCertPool()}, true}} {
		if code.Store(x.code); gatewayReady(t.Context(), server.URL, x.own) != x.want {
			t.Errorf("status %d, trusted %v: want %v", x.code, x.own == trusting, x.want)
		}
	}
}
