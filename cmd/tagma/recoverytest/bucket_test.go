//go:build unix

package recoverytest

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"

	"filippo.io/age"

	"github.com/tagma-db/tagma/internal/lab/locals3"
)

const (
	bucketURL = "s3://" + locals3.Bucket + "/"
	seriesURL = bucketURL + "shop"
	ledgerKey = "shop/.checks/ledger"
	identity  = " --identity backup.key"
)

// offsite is a cluster whose commands reach a bucket through a server that injects faults.
type offsite struct {
	*cluster
	server  *locals3.Server
	direct  locals3.Client // meets no fault
	encrypt string         // the flag with the recipient of backup.key
}

func (c *cluster) withBucket(store http.Handler) *offsite {
	o, direct := &offsite{cluster: c, server: locals3.Start(store), encrypt: " --encrypt-to " + c.newIdentity("backup.key")}, locals3.Start(store)
	c.Cleanup(o.server.Close)
	c.Cleanup(direct.Close)
	c.check(os.Mkdir(c.path("tmp"), 0o700))
	c.cli = c.cli.Env(locals3.Environment(o.server.URL, c.path("home"))...).Env("TMPDIR=" + c.path("tmp"))
	o.direct = locals3.NewClient(direct.URL, locals3.AccessKey, locals3.SecretKey, &http.Transport{})
	return o
}

func (c *cluster) newIdentity(file string) (recipient string) {
	key, err := age.GenerateHybridIdentity()
	c.check(err)
	c.check(os.WriteFile(c.path(file), []byte(key.String()+"\n"), 0o600))
	return key.Recipient().String()
}

// addBackup returns the command line that extends the series.
func (o *offsite) addBackup() string { return "backup " + seriesURL + " --incremental" + o.encrypt }

// objects returns the ETags by key, without that of the ledger, in which any command may note damage.
func (o *offsite) objects() map[string]string {
	etags, err := o.direct.ETags(o.Context(), "shop/")
	o.check(err)
	maps.DeleteFunc(etags, func(key, _ string) bool { return strings.HasSuffix(key, "/") || key == ledgerKey })
	return etags
}

func (o *offsite) get(key string) []byte {
	content, err := o.direct.Get(o.Context(), key)
	o.check(err)
	return content
}

func (o *offsite) put(key string, content []byte) {
	o.check(o.direct.Put(o.Context(), key, content))
}

// killAt kills a command when the store has carried out its first request of a step.
func (o *offsite) killAt(step, line string) {
	o.Helper()
	var output bytes.Buffer
	cmd, started, ended := o.cli.Command(strings.Fields(line)...), make(chan struct{}), make(chan struct{})
	cmd.Stderr = &output
	var running sync.RWMutex
	o.server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		running.RLock()
		defer running.RUnlock()
		if locals3.Step(r) != step {
			store.ServeHTTP(w, r)
			return
		}
		store.ServeHTTP(httptest.NewRecorder(), r)
		<-started
		_ = cmd.Process.Kill() // another request may have done it
		<-ended
	})
	o.check(cmd.Start())
	close(started)
	err := cmd.Wait()
	close(ended)
	running.Lock()
	o.server.Intercept(nil)
	running.Unlock()
	if cmd.ProcessState.Exited() {
		o.Fatalf("%s has ended before %s: %v\n%s", line, step, err, &output)
	}
	o.Logf("killed %.40s at %s", line, step)
}

// interruptAt sends one SIGINT to a command while the store stalls a step. The command must fail, and leave nothing behind.
func (o *offsite) interruptAt(step, line string) {
	o.Helper()
	var output bytes.Buffer
	cmd, started, before := o.cli.Command(strings.Fields(line)...), make(chan struct{}), o.objects()
	cmd.Stderr = &output
	interrupt := sync.OnceFunc(func() { _ = cmd.Process.Signal(os.Interrupt) }) // the output shows whether it arrived
	o.server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if locals3.Step(r) != step {
			store.ServeHTTP(w, r)
			return
		}
		<-started
		interrupt()
		<-r.Context().Done()
	})
	defer o.server.Intercept(nil)
	o.check(cmd.Start())
	close(started)
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 1 || !strings.Contains(output.String(), "interrupted") {
		o.Errorf("%s: %v\n%s", line, err, &output)
	}
	if left := append(o.glob("refused"), o.glob("tmp/*")...); !maps.Equal(before, o.objects()) || left != nil {
		o.Errorf("%s has changed the bucket, or left %v", line, left)
	}
}

// requireHidden searches all objects for the first 8 bytes of each text
// that has so many. Shorter ones occur in any ciphertext by chance.
func (o *offsite) requireHidden(texts ...string) {
	starts := map[[8]byte]bool{}
	for _, text := range texts {
		if len(text) >= 8 {
			starts[[8]byte([]byte(text))] = true
		}
	}
	for key := range o.objects() {
		content := o.get(key)
		isMarker := strings.HasSuffix(key, "/complete") && len(content) == 1
		if !isMarker && !strings.HasSuffix(key, "/index") && !bytes.HasPrefix(content, []byte("age-encryption.org/v1\n")) {
			o.Errorf("%s is not an age file", key)
		}
		for _, fixed := range []string{"age-encryption.org/v1\n", "tagma backup index 2\n"} {
			content = bytes.Replace(content, []byte(fixed), nil, 1)
		}
		for i := range len(content) - 7 {
			if starts[[8]byte(content[i:])] {
				o.Fatalf("%s has %q", key, content[i:i+8])
			}
		}
	}
}

// refuses requires that a command fails, and changes neither the bucket nor a directory nor the cluster.
func (o *offsite) refuses(code int, cause, line string, environment ...string) {
	o.Helper()
	before := o.objects()
	text := o.cli.Env(environment...).Expect(code, cause, strings.Fields(line)...)
	if strings.Contains(text, locals3.SecretKey) || strings.Contains(text, "AGE-SECRET-KEY-1") {
		o.Errorf("%s prints a secret", line)
	}
	if left := append(o.glob("refused"), o.glob("tmp/*")...); !maps.Equal(before, o.objects()) || left != nil {
		o.Errorf("%s has changed the bucket, or left %v", line, left)
	}
	if strings.Contains(line, "--as") {
		o.requireCounter(o.client("old"), "refused", 0, 0)
	}
}

var readingCommands = []string{"verify " + seriesURL, "restore " + seriesURL + " --dir refused --operator old/operator", "restore " + seriesURL + " --keyspace default --as refused"}

// requireRefusals needs a series of one backup, in which the keyspace default has a counter.
func (o *offsite) requireRefusals() {
	o.newIdentity("wrong.key")
	for _, line := range readingCommands {
		o.refuses(1, "is encrypted", line)
		o.refuses(1, "the identity does not match any recipient", line+" --identity wrong.key")
	}
	prune := "backup prune " + seriesURL + " --keep 1"
	for _, line := range append([]string{o.addBackup(), "backup ls " + seriesURL, prune}, readingCommands...) {
		o.refuses(1, "rejects the credentials", line, "AWS_ACCESS_KEY_ID=unknown")
		o.refuses(1, `bucket "absent" does not exist`, strings.Replace(line, bucketURL, "s3://absent/", 1))
	}
	o.refuses(1, "there is no backup at", "verify "+seriesURL+"s")
	o.refuses(1, "add --encrypt-to", "backup --incremental "+seriesURL)
	o.refuses(2, "is empty", "backup --incremental "+seriesURL, "TAGMA_ENCRYPT_TO=")
	o.refuses(2, "already holds a backup", "backup "+seriesURL+o.encrypt)
	index, part := o.anIndexAndPart()
	damaged := func(cause string) {
		o.refuses(4, cause, readingCommands[0]+identity)
		for _, line := range []string{readingCommands[1] + identity, readingCommands[2] + identity} {
			o.refuses(1, cause, line)
		}
	}
	for _, key := range []string{index, part} {
		intact := o.get(key)
		altered := bytes.Clone(intact)
		altered[len(altered)/2] ^= 1
		o.put(key, altered)
		damaged(key + " does not match its checksum")
		o.refuses(1, key+" does not match its checksum", prune)
		o.put(key, intact[:len(intact)-1])
		o.refuses(4, key+" does not match its checksum", readingCommands[0]+identity)
		o.check(o.direct.Delete(o.Context(), key))
		o.refuses(4, key+" is missing", "verify "+bucketURL+strings.TrimSuffix(index, "index")+identity)
		damaged(key + " is missing")
		o.refuses(1, key+" is missing", prune)
		o.put(key, intact)
	}
}

// anIndexAndPart returns the keys of the newest index and the largest part.
func (o *offsite) anIndexAndPart() (index, part string) {
	largest := 0
	for key := range o.objects() {
		if strings.HasSuffix(key, "/index") {
			index = max(index, key)
		} else if size := len(o.get(key)); size > largest {
			part, largest = key, size
		}
	}
	return index, part
}

func (o *offsite) requireListed(backups int) {
	o.Helper()
	r := o.cli.Run("backup", "ls", seriesURL)
	if strings.Count(r.Stdout, "present, encrypted") != backups || r.Code != 0 && r.Check(1, "is not a series") != nil {
		o.Fatalf("want %d backups: %.2000v", backups, r)
	}
}

// inflate fills the first page of a listing with 501 copies of a series' only backup, and adds 100 unused parts.
func (o *offsite) inflate() {
	index, _ := o.anIndexAndPart()
	content := o.get(index)
	_, stamp, _ := strings.Cut(strings.TrimSuffix(index, "/index"), "-")
	for number := 99; number < 600; number++ {
		o.put(fmt.Sprintf("shop/%06d-%s/index", number, stamp), content)
		o.put(fmt.Sprintf("shop/%06d-%s/complete", number, stamp), []byte("\n"))
	}
	for i := range 100 {
		o.put(fmt.Sprintf("shop/parts.age/%064x", i), []byte("unused"))
	}
	o.Logf("the series has %d objects", len(o.objects()))
}

// requireLaterPages adds a backup to an inflated series, whose counter is 1. Each command must find it on the second page.
func (o *offsite) requireLaterPages() {
	o.write(o.client("old"), "default")
	if strings.Contains(o.exits(0, "/000600-", o.addBackup()), "warning") {
		o.Error("the backup is not incremental")
	}
	o.requireListed(503)
	o.exits(0, "/000600-", "verify "+seriesURL+identity)
	o.tagma("restore " + seriesURL + " --keyspace default --as newest" + identity)
	o.exits(0, `"version":2`, "get counter -w json --keyspace newest")
	o.exits(0, "deleted 000599-", "backup prune "+seriesURL+" --keep 1")
	o.requireListed(1)
}
