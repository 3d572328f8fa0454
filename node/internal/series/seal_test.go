package series

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// encryptedFixture has an encrypted series, which it writes without an identity.
type encryptedFixture struct {
	*fixture
	identity *age.X25519Identity
	cache    string
}

func newEncrypted(t *testing.T, keys int) *encryptedFixture {
	f := &encryptedFixture{newFixture(t, keys), classicIdentity(), t.TempDir()}
	f.encrypted = true
	return f
}

func (f *encryptedFixture) recipients() Recipients {
	return must(ParseRecipients([]string{f.identity.Recipient().String()}))
}

func (f *encryptedFixture) reader() Series {
	s := f.Series
	s.identities = []age.Identity{f.identity}
	return s
}

// add takes a backup, and also returns why that is a full copy.
func (f *encryptedFixture) add() (name string, x *Index, uncached error) {
	w := must(f.Create(f.recipients()))
	cache := must(w.OpenCache(f.cache))
	previous, uncached := cache.Recall()
	f.time += 1000
	x = &Index{Time: f.time, Machine: "the machine", Manifest: []byte("the manifest"), Genesis: must(w.Put([]byte("the genesis"))),
		Chains: append(previous, Chain{Record: []byte("the record")})[:1]}
	must(f.extendCached(cache, &x.Chains[0]))
	x.SetLacking(f.lacking)
	name = must(w.Commit(x))
	must(0, errors.Join(cache.Save(name, x), cache.Close(), w.Close()))
	f.want[name] = must(digestOf(f.state.export()))
	return name, x, uncached
}

func TestEncryptedSeriesIsIncrementalWithoutAnIdentity(t *testing.T) {
	f := newEncrypted(t, 1000)
	_, full, _ := f.add()
	for range 6 {
		for range 5 {
			f.put(f.random.IntN(1100))
			delete(f.state, fmt.Sprintf("key%06d", f.random.IntN(1000)))
		}
		if _, x, uncached := f.add(); uncached != nil || x.Written*20 > full.Written {
			t.Errorf("a backup writes %d of %d bytes: %v", x.Written, full.Written, uncached)
		}
		must(prune(f.Series, Retention{Keep: 2}))
		f.requireRestorable(f.reader())
	}
}

func TestCacheNoticesAChangeOfTheLastByte(t *testing.T) {
	f := newEncrypted(t, 1000)
	for _, last := range []string{"a", "b"} {
		f.state["last"] = strings.Repeat("v", 5000) + last
		_, _, _ = f.add()
	}
	f.requireRestorable(f.reader())
}

func TestUnusableCacheCostsOneFullBackup(t *testing.T) {
	for want, spoil := range map[string]func(f *encryptedFixture, last string){
		"does not know":           func(f *encryptedFixture, _ string) { must(0, os.RemoveAll(f.cache)) },
		"recipients have changed": func(f *encryptedFixture, _ string) { f.identity = classicIdentity() },
		"is gone":                 func(f *encryptedFixture, last string) { must(0, f.FS.RemoveAll(f.Path(last))) },
		"checksum": func(f *encryptedFixture, _ string) {
			must(0, os.Truncate(must(filepath.Glob(f.cache + "/*/parts/*"))[0], 30))
		},
		"wrong size": func(f *encryptedFixture, _ string) {
			must(0, os.Truncate(must(filepath.Glob(f.cache + "/*/trees/*"))[0], 30))
		},
	} {
		f := newEncrypted(t, 100)
		last, _, _ := f.add()
		spoil(f, last)
		if _, x, uncached := f.add(); !strings.Contains(fmt.Sprint(uncached), want) || len(x.Chains[0].Layers) != 1 {
			t.Errorf("got %d layers and %v, want one and %q", len(x.Chains[0].Layers), uncached, want)
		}
		if _, x, uncached := f.add(); uncached != nil || len(x.Chains[0].Layers) != 2 {
			t.Errorf("%s: the second backup is not incremental: %v", want, uncached)
		}
		must(prune(f.Series, Retention{Keep: 2}))
		f.requireRestorable(f.reader())
	}
}

func TestOutlineHasNoDataAndNoHashOfIt(t *testing.T) {
	f := newEncrypted(t, 100)
	_, _, _ = f.add()
	f.lacking = []string{"billing"}
	name, x, _ := f.add()
	stored := must(readAll(f.openBounded(name+"/"+indexFile, maxIndexBytes)))
	genesis, c := sha256.Sum256([]byte("the genesis")), x.Chains[0]
	for _, secret := range [][]byte{[]byte(x.Machine), x.Manifest, []byte(x.lacking), genesis[:], c.Root[:], c.Record, c.Layers[1].To} {
		if bytes.Contains(stored, secret) {
			t.Errorf("the index has %q", secret)
		}
	}
	f.lacking = []string{"billing", "created since the first backup"}
	_, _, _ = f.add()
	if p := must(prune(f.Series, Retention{Keep: 1})); len(p.Spared) != 2 {
		t.Errorf("a prune that cannot tell what the backups lack gives %+v", p)
	}
}

// Whoever can write to the store can also give an index a valid checksum.
func TestForgedIndexIsRefused(t *testing.T) {
	f := newEncrypted(t, 100)
	older, _, _ := f.add()
	name, whole, _ := f.add()
	for i, forge := range []func(*Index) error{
		func(x *Index) error { *x = *must(f.Index(older)); return errMisplaced },
		func(x *Index) error { *x = *whole; return errMisplaced },
		func(x *Index) error { x.sealed = must(f.Index(older)).sealed; return errOutline },
		func(x *Index) error { x.Chains[0].Layers = x.Chains[0].Layers[1:]; return errOutline },
		func(x *Index) error { x.sealed[len(x.sealed)-1]++; return errDecryption },
		func(x *Index) error { x.sealed = x.sealed[:50]; return errDecryption },
	} {
		x := must(f.Index(name))
		want := forge(x)
		if _, err := f.reader().unseal(name, x); !errors.Is(err, want) {
			t.Errorf("forgery %d gives %v, want %v", i, err, want)
		}
	}
}

func TestSeriesKeepsItsKind(t *testing.T) {
	encrypted, plain := newEncrypted(t, 1), newFixture(t, 1)
	_, _, _ = encrypted.add()
	must(plain.backUp(plain.Series))
	_, errPlain := encrypted.Create(Recipients{})
	_, errEncrypted := plain.Create(encrypted.recipients())
	if !strings.Contains(fmt.Sprint(errPlain), "add --encrypt-to") || !strings.Contains(fmt.Sprint(errEncrypted), "is not encrypted") {
		t.Errorf("got %v and %v", errPlain, errEncrypted)
	}
	// That is how release ac287e0 recognises a series, to which it would add a plain backup.
	if names := must(encrypted.store.List("")); slices.ContainsFunc(names, func(name string) bool { return name == partsDir || strings.HasSuffix(name, "Z") }) {
		t.Errorf("an encrypted series has %v", names)
	}
}

// classicIdentity returns the kind of key that older versions of age make. The tests of the commands use post-quantum keys.
func classicIdentity() *age.X25519Identity {
	return must(age.GenerateX25519Identity()) //nolint:staticcheck // SA1019: such keys must keep working.
}

func TestKeysAreCheckedAndNeverPrinted(t *testing.T) {
	f, path := newEncrypted(t, 0), filepath.Join(t.TempDir(), "key")
	secret, public, other := f.identity.String(), f.identity.Recipient().String(), classicIdentity().Recipient().String()
	refused := func(err error) {
		t.Helper()
		if err == nil || strings.Contains(err.Error(), secret[20:40]) {
			t.Errorf("got %v", err)
		}
	}
	for _, text := range []string{"", " ,", "#", secret, secret[3:], public[:40], public + "," + must(age.GenerateHybridIdentity()).Recipient().String()} {
		_, err := ParseRecipients([]string{text})
		refused(err)
	}
	if must(ParseRecipients([]string{public + ", " + other})).text != must(ParseRecipients([]string{other, public, other})).text {
		t.Error("the order of recipients counts as a change")
	}
	must(0, os.WriteFile(path, []byte(secret[:50]), 0o600))
	for _, files := range [][]string{nil, {""}, {secret}, {path}} {
		_, err := f.WithIdentities(files)
		refused(err)
	}
	must(0, os.WriteFile(path, []byte("\ufeff# a comment\r\n  "+secret+" \r\n"), 0o600))
	must(f.WithIdentities([]string{path}))
}

func FuzzCacheNote(f *testing.F) {
	note := &cacheNote{name: "name", trees: []cachedTrees{{roots: engine.Trees{}.Encode()}}, index: Index{Chains: []Chain{{Layers: []Layer{{To: []byte("k")}}}}}}
	f.Add(codec.Encode(note))
	f.Add(note.trees[0].roots)
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = codec.Decode(b, &cacheNote{}) })
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _, _ = engine.DecodeTrees(b) })
		if n := new(cacheNote); codec.Decode(raw, n) == nil && !bytes.Equal(codec.Encode(n), raw) {
			t.Errorf("%+v has another encoding", n)
		}
	})
}
