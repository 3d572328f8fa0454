package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

// busyMemory is for how long after a refusal a server that completes no handshake counts as busy, and not as broken.
const busyMemory = 4 * admission.MaxBusyRedial

// DialOptions say what to connect to. Up, Down and Event may be nil.
type DialOptions struct {
	Address  string    // "host:port"; the name is resolved anew at every attempt
	Want     Key       // the only key the server may have
	Identity *Identity // who we are
	Inbox    *Inbox    // where the link's frames go, as those of the key Want

	// AnyKey accepts whatever key the server proves. Want is then ignored and
	// Link.Key is zero: the peer is not authenticated, so send it nothing secret
	// and accept only what is certified.
	AnyKey bool

	// Up is called whenever the connection has been made, and again when a
	// queue that had refused frames has drained: the moments to say again what
	// the other end may have missed. Down is called when the connection is
	// lost or closed, once for each time it was made.
	Up, Down func(*Link)

	// Event is told once in an outage of each kind of failure in a row, and of
	// frames refused: when the queue has drained, the link is made or lost.
	Event func(Event)
}

// dialer keeps one link connected.
type dialer struct {
	link    *Link
	want    Key
	urgent  bool // see Identity.Protected
	inbox   *Inbox
	tls     *tls.Config
	connect func(ctx context.Context, address string) (net.Conn, error)

	ctx    context.Context // ended by close
	cancel context.CancelFunc
	done   chan struct{} // closed when run has returned

	mu   sync.Mutex
	held *conn // what close must shut; nil between connections

	// Only run uses these.
	redial admission.Redial
	told   Kind      // the kind of failure last reported in this outage
	toldAt time.Time // when that last happened
}

// Dial makes a lasting link to one address: it connects, and reconnects for
// ever, until Link.Close. It returns at once; the link is not yet connected.
// While it is not connected it refuses frames, so that nothing stale piles up.
func Dial(options DialOptions) *Link {
	if options.AnyKey {
		// Safety rule: such a link learns who answers at an address, and a jump server could
		// answer for every address. Clients take f+1 addresses as proof of a successor cluster.
		return dial(options, options.Identity.connectTCP)
	}
	return dial(options, options.Identity.connect)
}

// tlsConfig returns the configuration of a dialer's handshakes.
func (o DialOptions) tlsConfig() *tls.Config {
	config := o.Identity.clientConfig(o.Want)
	config.NextProtos = append(config.NextProtos, protocolName(Protocol))
	if o.AnyKey {
		config.VerifyConnection = verifyAnyKey
	} else if !o.Identity.protected { // nodes and operators are few, and their logs should show which key they have met
		config.NextProtos = append(config.NextProtos, wantedName(o.Want))
	}
	if o.Identity.delegations != nil {
		o.Identity.offerDelegation(config, !o.AnyKey)
	}
	if o.Identity.protected {
		config.NextProtos = append(config.NextProtos, protectedClaim)
	}
	return config
}

func dial(options DialOptions, connect func(context.Context, string) (net.Conn, error)) *Link {
	if options.AnyKey {
		options.Want = Key{}
	}
	d := &dialer{
		urgent:  options.Identity.protected,
		redial:  admission.Redial{Beat: options.Identity.beat},
		want:    options.Want,
		inbox:   options.Inbox,
		tls:     options.tlsConfig(),
		connect: connect,
		done:    make(chan struct{}),
	}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	up := orElse(options.Up, ignoreLink)
	d.link = &Link{
		key:     options.Want,
		addr:    options.Address,
		opened:  up,
		closed:  orElse(options.Down, ignoreLink),
		drained: up,
		event:   orElse(options.Event, ignoreEvent),
		stop:    d.close,
	}
	go d.run()
	return d.link
}

// Redirect has a link from Dial make its next connections to another address. It keeps
// the present one, whose key is proven.
func (l *Link) Redirect(address string) { l.moved.Store(&address) }

func (l *Link) address() string {
	if moved := l.moved.Load(); moved != nil {
		return *moved
	}
	return l.addr
}

func (d *dialer) run() {
	defer close(d.done)
	defer fdlimit.Process.Hold(1)()
	for {
		began, held := time.Now(), time.Duration(0)
		if d.attempt() {
			held = time.Since(began)
		}
		if !sleep(d.ctx.Done(), d.redial.Next(time.Now(), held, d.turnedAway() && !d.urgent)) {
			return
		}
	}
}

// newBeat returns a random time in the recent past.
func newBeat() time.Time { return time.Now().Add(-rand.N(admission.MaxBusyRedial)) }

// turnedAway reports whether the server has said that it is busy.
func (d *dialer) turnedAway() bool {
	return d.told == AtCapacity || d.told == TooManyConnections || d.told == Overloaded
}

// attempt makes one connection and, if it comes up, carries it to its end.
func (d *dialer) attempt() (wasUp bool) {
	ctx, cancel := context.WithTimeout(d.ctx, handshakeTimeout)
	raw, err := d.connect(ctx, d.link.address())
	cancel()
	if err != nil {
		d.failed(Unreachable, err)
		return false
	}
	config := d.tls
	if d.redial.Claim(time.Now()) == admission.Returning {
		config = config.Clone()
		config.NextProtos = append(slices.Clip(config.NextProtos), returningClaim)
	}
	c := newConn(raw, tls.Client, config, d.inbox)
	defer c.shut()
	if !d.hold(c) {
		return false
	}
	d.link.greeting.Store(true)
	kind, err := awaitWelcome(c)
	if d.link.greeting.Store(false); err != nil {
		d.failed(kind, err)
		return false
	}
	d.told = 0
	d.link.unwelcome.Store(0)
	if missed := d.link.missed.Swap(0); missed > 0 {
		d.link.reportDropped(int(missed), "not connected")
	}
	d.link.run(c)
	return true
}

var errBusy = errors.New("the node has too many new connections, and admits others first")

// isBusyAlert recognises the alert that crypto/tls sends when Server.greet refuses.
func isBusyAlert(err error) bool { return isAlert(err, "tls: internal error") }

// isAlert recognises an alert of the other end by its text, because it has no exported type.
func isAlert(err error, text string) bool {
	var remote *net.OpError
	return errors.As(err, &remote) && remote.Op == "remote error" && remote.Err.Error() == text
}

// awaitWelcome does the handshake and reads the greeting.
func awaitWelcome(c *conn) (Kind, error) {
	if err := c.wire.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return BadHandshake, err
	}
	if err := c.tls.Handshake(); isBusyAlert(err) {
		return TooManyConnections, errBusy
	} else if isAlert(err, "tls: unrecognized name") {
		return RefusedKey, errHasOtherKey
	} else if err != nil {
		return handshakeKind(err), err
	}
	// The server may have kept us waiting, and has now paid for the handshake.
	_ = c.wire.SetDeadline(time.Now().Add(handshakeTimeout)) // the read explains a closed connection
	var got [1]byte
	if _, err := c.tls.Read(got[:]); err != nil {
		kind := handshakeKind(err)
		if kind == BadHandshake {
			kind, err = Unwelcome, fmt.Errorf("no greeting: %w", err)
		}
		return kind, err
	}
	if got[0] != greeting {
		return refusalOf(got[0])
	}
	return 0, c.wire.SetDeadline(time.Time{})
}

// refusalOf explains what a server has sent in place of its greeting.
func refusalOf(answer byte) (Kind, error) {
	switch answer {
	case refusal:
		return AtCapacity, errAtCapacity
	case overloadRefusal:
		return Overloaded, errOverloaded
	}
	return BadHandshake, errors.New("unknown greeting")
}

// hold lets close shut the connection; false if close has been called already.
func (d *dialer) hold(c *conn) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.held = c
	return d.ctx.Err() == nil
}

func (d *dialer) close() {
	d.cancel()
	d.mu.Lock()
	if d.held != nil {
		d.held.shut()
	}
	d.mu.Unlock()
	<-d.done
}

func (d *dialer) failed(kind Kind, err error) {
	if kind == Unwelcome {
		d.link.unwelcome.Add(1)
	} else {
		d.link.unwelcome.Store(0)
	}
	if kind == AtCapacity || kind == Overloaded || kind == Unwelcome || kind == RefusedKey {
		d.redial.Refused()
	}
	stillBusy := d.turnedAway() && (kind == HandshakeTimeout || kind == BadHandshake) && time.Since(d.toldAt) < busyMemory
	if d.ctx.Err() != nil || stillBusy {
		return
	}
	if d.toldAt = time.Now(); kind != d.told {
		d.told = kind
		d.link.report(kind, err.Error())
	}
}

// sleep waits for pause; false if done was closed before.
func sleep(done <-chan struct{}, pause time.Duration) bool {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-done:
		return false
	}
}
