package backup_test

import (
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
	_ "github.com/tagma-db/tagma/node/s3"
)

var megabytes = flag.Int("megabytes", 20, "of values in TestIncrementalBackupTraffic")

const valueBytes = 1000

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// site is a cluster with random values, and a host that backs it up.
type site struct {
	*testing.T
	operator  client.Options
	client    *client.Client
	keys      int
	dir       string
	identity  string // a file
	recipient string

	fromNodes, fromStore atomic.Int64 // bytes
	lies                 atomic.Int64 // false answers to fetches
}

// newSite starts nodes. If there are several, node 1 falsifies every answer to a fetch.
func newSite(t *testing.T, nodes, keys int) *site {
	g := testcluster.Genesis(nodes)
	g.Demo = true // only those nodes take a Behave
	c, key := testcluster.Create(t, g), must(age.GenerateHybridIdentity())
	s := &site{T: t, operator: client.Options{Dir: filepath.Join(c.Dir, "operator"), Timeout: 2 * time.Minute, Addresses: map[int]string{}}, keys: keys, dir: t.TempDir(), recipient: key.Recipient().String()}
	s.identity = filepath.Join(s.dir, "identity")
	must(0, os.WriteFile(s.identity, []byte(key.String()), 0o600))
	for id := range nodes {
		var o node.Options
		if id == 1 {
			o.Behave = func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
				return lyingOutbox{next, &s.lies}, nil
			}
		}
		c.Start(id, o)
		s.operator.Addresses[id] = s.meter(c.Genesis.Nodes[id].Address)
	}
	s.client = testcluster.Connect(t, client.Options{Dir: c.Dir, Timeout: s.operator.Timeout})
	all := make([]int, keys)
	for i := range all {
		all[i] = i
	}
	s.put(all)
	return s
}

// meter returns the address of a TCP relay that counts what a node sends.
func (s *site) meter(node string) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	s.Cleanup(func() { _ = listener.Close() })
	carry := func(to io.Writer, from, other net.Conn) {
		_, _ = io.Copy(to, from) // either side may hang up
		_, _ = from.Close(), other.Close()
	}
	go func() {
		for backupHost, err := listener.Accept(); err == nil; backupHost, err = listener.Accept() {
			if server, err := net.Dial("tcp", node); err != nil {
				_ = backupHost.Close() // the client tries again
			} else {
				go carry(server, backupHost, server)
				go carry(io.MultiWriter(byteCounter{&s.fromNodes}, backupHost), server, backupHost)
			}
		}
	}()
	return listener.Addr().String()
}

type byteCounter struct{ *atomic.Int64 }

func (c byteCounter) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}

type lyingOutbox struct {
	host.Outbox
	lies *atomic.Int64
}

func (o lyingOutbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	if message.Kind(f.Kind) == message.KindStateBlob {
		body := slices.Clone(f.Body)
		body[len(body)-1] ^= 1
		f = wire.Encode(f.Header, body)
		o.lies.Add(1)
	}
	o.Outbox.ToClient(key, f)
}

func (s *site) put(keys []int) {
	for batch := range slices.Chunk(keys, 125) {
		var txn kv.Txn
		for _, i := range batch {
			value := make([]byte, valueBytes)
			must(rand.Read(value))
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "key/%09d", i), Value: value})
		}
		_, _, err := s.client.Txn(s.Context(), txn)
		must(0, err)
	}
}

// change overwrites 1% of the keys, at random places.
func (s *site) change() { s.put(mathrand.Perm(s.keys)[:s.keys/100]) }

// meteredDisk counts the bytes that are read from a series in a directory.
type meteredDisk struct {
	storage.FS
	read *atomic.Int64
}

func (d meteredDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, options...)
	return meteredFile{f, d.read}, err
}

type meteredFile struct {
	vfs.File
	read *atomic.Int64
}

func (f meteredFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	f.read.Add(int64(n))
	return n, err
}

func (f meteredFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	f.read.Add(int64(n))
	return n, err
}

type meteredResponse struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (w meteredResponse) Write(b []byte) (int, error) {
	w.sent.Add(int64(len(b)))
	return w.ResponseWriter.Write(b)
}

func (s *site) startBucket() {
	server := locals3.Start(locals3.Memory())
	s.Cleanup(server.Close)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		store.ServeHTTP(meteredResponse{w, &s.fromStore}, r)
	})
	for _, variable := range locals3.Environment(server.URL, s.dir) {
		name, value, _ := strings.Cut(variable, "=")
		s.Setenv(name, value)
	}
}

// target is one series of a site.
type target struct {
	*site
	location, cache string
	encryptTo       []string
	fromCache       int64 // bytes of trees that the last backup has read
}

func (s *site) target(name string, inBucket, encrypted bool) *target {
	x := &target{site: s, location: filepath.Join(s.dir, name), cache: filepath.Join(s.dir, name+"-cache")}
	if inBucket {
		x.location = "s3://" + locals3.Bucket + "/" + name
	}
	if encrypted {
		x.encryptTo = []string{s.recipient}
	}
	return x
}

// write resets the meters, and calls use with the locked series.
func (x *target) write(use func(*series.Writer)) {
	x.fromNodes.Store(0)
	x.fromStore.Store(0)
	s := series.InDir(meteredDisk{storage.Disk(), &x.fromStore}, x.location)
	if series.IsURL(x.location) {
		s = must(series.Open(x.Context(), x.location))
	}
	w := must(s.Create(must(series.ParseRecipients(x.encryptTo))))
	use(w)
	must(0, w.Close())
}

func (x *target) backUp() (result *backup.Increment) {
	x.write(func(w *series.Writer) {
		b, read, err := backup.Options{CacheDir: x.cache}.AddTo(x.Context(), x.operator, w)
		result, x.fromCache = must(b, err), read
	})
	return result
}

// percent returns bytes as a share of the size of all values.
func (s *site) percent(bytes int64) float64 { return 100 * float64(bytes) / float64(s.keys*valueBytes) }

func (s *site) fetchedPercent() float64 { return s.percent(s.fromNodes.Load() + s.fromStore.Load()) }

// verify compares every row of a backup with its certificate.
func (x *target) verify(b *backup.Increment) {
	x.Helper()
	work := x.TempDir()
	got, err := workcopy.Inspect(backup.Open(x.Context(), nil, b.Path, x.identity), work)
	if err != nil || got.State != b.State {
		x.Fatalf("%s does not verify: %v", b.Path, err)
	}
	must(0, os.RemoveAll(work))
}

// requireIncremental takes a backup after a change, which must fetch only the differences from the nodes.
func (x *target) requireIncremental() {
	x.Helper()
	x.change()
	b := x.backUp()
	if share := x.percent(x.fromNodes.Load()); b.Uncached != nil || b.Damage != nil || share > 50 {
		x.Errorf("%s has fetched %.1f%% from the nodes; cache: %v; damage: %v", b.Path, share, b.Uncached, b.Damage)
	}
	x.verify(b)
}

// TestIncrementalBackupTraffic gives the figures of docs/performance.md#a-large-store.
func TestIncrementalBackupTraffic(t *testing.T) {
	testenv.LongTier(t)
	s := newSite(t, 1, *megabytes*1_000_000/valueBytes)
	s.startBucket()
	for i, x := range []*target{s.target("encrypted-s3", true, true), s.target("plain-local", false, false), s.target("encrypted-local", false, true), s.target("plain-s3", true, false)} {
		name, began := filepath.Base(x.location), time.Now()
		x.backUp()
		t.Logf("%s: the first backup fetches %.1f%% in %.1f s", name, s.fetchedPercent(), time.Since(began).Seconds())
		s.change()
		began = time.Now()
		b := x.backUp()
		took, nodes, store := time.Since(began), s.percent(s.fromNodes.Load()), s.percent(s.fromStore.Load())
		x.write(func(w *series.Writer) { must(w.Prune(series.Retention{Keep: 1})) })
		t.Logf("%s: the second fetches %.1f%% from the node and %.1f%% from the store, and writes %.1f%%, in %.1f s; deleting the first reads %.1f%%; the cache has %.1f%%",
			name, nodes, store, s.percent(b.Written), took.Seconds(), s.fetchedPercent(), s.percent(bytesOf(x.cache+"/*/trees/*")))
		if nodes+store+s.fetchedPercent() > 15 || b.Uncached != nil {
			t.Errorf("%s fetches more than 15%%; cache: %v", name, b.Uncached)
		}
		if i == 0 || *megabytes <= 100 { // it takes as long as the first backup
			x.verify(b)
		}
	}
}

// A chain reaches its full length after about 40 backups. The state grows meanwhile, because it keeps the old versions.
// To find damage in time, a backup must also read its share of the series, whose size depends on the retention.
func TestTrafficOfALongSeries(t *testing.T) {
	testenv.LongTier(t)
	x := newSite(t, 1, 10_000).target("series", false, true)
	b := x.backUp()
	var most, mostWithShare, mostPruned float64
	var ahead, mostAhead, largest int64 // bytes: read from the series beyond what is due, and written by one increment
	for round := 1; round <= 50; round++ {
		x.change()
		slice, indexes := bytesOf(x.location+"/parts.age/*")/series.ScrubPeriod, bytesOf(x.location+"/*/index")
		share := x.percent(slice)
		b = x.backUp()
		// A small part is read at once, so one backup may exceed its share by a part if others have read less.
		const ledgerAndNewestIndex = 64 << 10
		excess := x.fromStore.Load() - (slice + b.Written + indexes + ledgerAndNewestIndex)
		ahead, mostAhead, largest = ahead+excess, max(mostAhead, excess), max(largest, b.Written)
		if ahead > 0 || excess > largest {
			t.Errorf("backup %d reads %d bytes more of the series than its share and what it has written, and all so far %d", round, excess, ahead)
		}
		grown := 1 + float64(round)/100
		most, mostWithShare = max(most, (x.fetchedPercent()-share)/grown), max(mostWithShare, x.fetchedPercent()/grown)
		x.write(func(w *series.Writer) { must(w.Prune(series.Retention{Keep: 24})) })
		mostPruned = max(mostPruned, x.fetchedPercent()/grown)
	}
	t.Logf("a backup fetches at most %.1f%% of the stored values, or %.1f%% with its share of the series, and a prune %.1f%%", most, mostWithShare, mostPruned)
	t.Logf("a check exceeds its share by at most %.1f%%, and on average by %.1f%%", x.percent(mostAhead), x.percent(ahead/50))
	if x.verify(b); most > 15 || mostPruned > 15 {
		t.Error("a prune, or a backup besides its share of the series, fetches more than 15%")
	}
}

func bytesOf(pattern string) (size int64) {
	for _, path := range must(filepath.Glob(pattern)) {
		size += must(os.Stat(path)).Size()
	}
	return size
}

func TestBackupFetchesWhatHasChanged(t *testing.T) {
	testenv.FullTier(t)
	s := newSite(t, 1, 1000)
	s.startBucket()
	for _, x := range []*target{s.target("plain", false, false), s.target("encrypted", true, true)} {
		x.backUp()
		x.requireIncremental()
		x.requireIncremental()
	}
}

func TestIncrementalBackupBesideALyingNode(t *testing.T) {
	testenv.FullTier(t)
	x := newSite(t, 4, 2000).target("series", false, true)
	x.backUp()
	x.lies.Store(0)
	for range 20 { // a learner need not ask the liar
		if x.requireIncremental(); x.lies.Load() > 0 {
			return
		}
	}
	t.Error("the liar was never asked")
}

func TestBackupWithABadCacheVerifies(t *testing.T) {
	testenv.FullTier(t)
	s := newSite(t, 1, 500)
	foreign := newSite(t, 1, 500).target("foreign", false, false)
	foreign.backUp()
	replace := func(x *target, with string) {
		dir := must(filepath.Glob(x.cache + "/*"))[0]
		must(0, os.RemoveAll(dir))
		must(0, os.CopyFS(dir, os.DirFS(must(filepath.Glob(with + "/*"))[0])))
	}
	for _, x := range []*target{s.target("plain", false, false), s.target("encrypted", false, true)} {
		x.backUp()
		stale := t.TempDir()
		must(0, os.CopyFS(stale, os.DirFS(x.cache)))
		for _, c := range []struct {
			name, warning string
			spoil         func()
		}{
			{"lost", "does not know", func() { must(0, os.RemoveAll(x.cache)) }},
			{"stale", "<nil>", func() { replace(x, stale) }},
			{"foreign", "because the", func() { replace(x, foreign.cache) }},
			{"corrupt", "checksum", func() {
				for _, path := range must(filepath.Glob(x.cache + "/*/parts/*")) {
					flipLastByte(path)
				}
			}},
			{"corrupt root in its", "checksum", func() { flipLastByte(x.treeFile()) }},
			{"truncated", "wrong size", func() { must(0, os.Truncate(x.treeFile(), 100)) }},
			{"partly lost", "is missing", func() { must(0, os.Remove(x.treeFile())) }},
			{"stale and pruned", "is gone", func() {
				x.write(func(w *series.Writer) { must(w.Prune(series.Retention{Keep: 1})) })
				replace(x, stale)
			}},
		} {
			s.change()
			c.spoil()
			b := x.backUp()
			if x.verify(b); !strings.Contains(fmt.Sprint(b.Uncached), c.warning) {
				t.Errorf("%s with a %s cache warns %v", x.location, c.name, b.Uncached)
			}
		}
		x.requireIncremental()
	}
}

func flipLastByte(path string) {
	raw := must(os.ReadFile(path))
	raw[len(raw)-1] ^= 1
	must(0, os.WriteFile(path, raw, 0o600))
}

// Such a cache has valid checksums, so only the state root shows that it does not describe its backup.
func TestCacheWithOtherDigestsCostsAFullCopy(t *testing.T) {
	x := newSite(t, 1, 100).target("series", false, false)
	first := x.backUp()
	x.change()
	other := x.target("other", false, false)
	other.backUp()
	s, of := series.InDir(storage.Disk(), x.location), series.InDir(storage.Disk(), other.location)
	index, newer := must(s.Index(first.Name)), must(of.Index(must(of.Names())[0]))
	x.write(func(w *series.Writer) {
		cache := must(w.OpenCache(x.cache))
		e := must(engine.Open(engine.Options{Store: storage.NewMemRows()}))
		must(of.Load(t.Context(), &newer.Chains[0], e))
		must(cache.Extend(t.Context(), 0, nil, e, nil))
		must(0, cache.Save(first.Name, index))
		must(0, cache.Close())
	})
	b := x.backUp()
	if x.verify(b); !strings.Contains(fmt.Sprint(b.Uncached), "do not add up") {
		t.Errorf("the warning is %v", b.Uncached)
	}
}

func TestBackupNoticesACorruptLayer(t *testing.T) {
	testenv.FullTier(t)
	x := newSite(t, 1, 600).target("series", false, true)
	x.backUp()
	for _, path := range must(filepath.Glob(x.location + "/parts.age/*")) {
		flipLastByte(path)
	}
	for range series.ScrubPeriod {
		if b := x.backUp(); len(b.Damage) == 2 { // the layer and the genesis
			x.verify(b)
			x.write(func(w *series.Writer) { must(w.Prune(series.Retention{Damaged: true})) })
			x.requireIncremental()
			return
		}
	}
	t.Error("no backup has noticed the damage")
}

func TestBackupNoticesAMissingLayerAtOnce(t *testing.T) {
	testenv.FullTier(t)
	x := newSite(t, 1, 1000).target("series", false, false) // two backups read less than the first layer
	x.backUp()
	x.change()
	second := x.backUp()
	layers := must(series.InDir(storage.Disk(), x.location).Index(second.Name)).Chains[0].Layers
	must(0, os.Remove(filepath.Join(x.location, "parts", fmt.Sprintf("%x", layers[1].Digest[:]))))
	b := x.backUp()
	if x.verify(b); b.Damage == nil {
		t.Error("the backup does not report the missing layer")
	}
}
