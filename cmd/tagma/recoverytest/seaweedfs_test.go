//go:build linux && seaweedfs

package recoverytest

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
)

var (
	weed        = flag.String("weed", "weed", "SeaweedFS's binary")
	recordsFile = flag.String("records", "", "JSON Lines in key order, from scripts/records.sh")
	small       = flag.Int("small", 200, "megabytes of values with which TestOffsiteCosts measures time and memory")
	large       = flag.Int("large", 2000, "megabytes with which it measures memory again; 0 leaves that out")
	rounds      = flag.Int("rounds", 3, "of TestOffsiteCosts on the small state")
)

// withSeaweedFS also returns the server's own address. Its files are in the directory seaweedfs.
func (c *cluster) withSeaweedFS() (_ *offsite, endpoint *url.URL) {
	dir := c.path("seaweedfs")
	c.check(os.Mkdir(dir, 0o700))
	c.check(os.WriteFile(dir+"/s3.json", fmt.Appendf(nil, `{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}],
		"actions": ["Admin", "Read", "Write", "List"]}]}`, locals3.AccessKey, locals3.SecretKey), 0o600))
	args := strings.Fields("server -dir=. -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=1024 -volume.max=100 -volume.preStopSeconds=0 " +
		"-s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.localSocket=s3.sock -filer.localSocket=filer.sock")
	var host, port string
	for _, name := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc s3.port") {
		host, port, _ = net.SplitHostPort(testport.Address(c)) // it is a valid one on loopback
		args = append(args, "-"+name+"="+port)
	}
	endpoint = &url.URL{Scheme: "http", Host: net.JoinHostPort(host, port)}
	server := testcluster.NewCLI(c, *weed, locals3.Environment(endpoint.String(), dir)...).Env("TMPDIR="+dir, "AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=").In(dir).Command(append(args, "-ip="+host, "-ip.bind="+host)...)
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a test that is killed runs no cleanup
	c.Cleanup(testcluster.Background(c, server).Kill)
	proxy := httputil.NewSingleHostReverseProxy(endpoint)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	o := c.withBucket(proxy)
	o.createBucket()
	return o, endpoint
}

func (o *offsite) createBucket() {
	testcluster.Await(o, func() error {
		_, err := o.direct.CreateBucket(o.Context(), &s3.CreateBucketInput{Bucket: new(locals3.Bucket)})
		return err
	})
	o.put("ready", make([]byte, 1<<20))
}

// discardBackups replaces the bucket, because SeaweedFS frees the space of deleted objects only much later.
func (o *offsite) discardBackups() {
	o.check(os.RemoveAll(o.path("local")))
	objects, err := o.direct.ETags(o.Context(), "")
	o.check(err)
	for key := range objects {
		o.check(o.direct.Delete(o.Context(), key))
	}
	_, err = o.direct.DeleteBucket(o.Context(), &s3.DeleteBucketInput{Bucket: new(locals3.Bucket)})
	o.check(err)
	o.createBucket()
}

// putNoise writes incompressible values of 4,000 bytes to every step-th key of a range, of which 250 make a megabyte.
func (c *cluster) putNoise(x *client.Client, from, to, step int) {
	var txn kv.Txn
	for i := from; i < to; i += step {
		value := make([]byte, 4000)
		_, _ = rand.Read(value) // it never fails
		if txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "%09d", i), Value: value}); len(txn.Then) == 125 || i+step >= to {
			_, _, err := x.Keyspace("noise").Txn(c.Context(), txn)
			c.check(err)
			txn = kv.Txn{}
		}
	}
}

func TestRealRecordsThroughSeaweedFS(t *testing.T) {
	const records, verify, prune = 200_000, "verify " + seriesURL + identity, "backup prune " + seriesURL + " --keep 1"
	o, _ := newCluster(t, 4, func(*client.Genesis) {}).withSeaweedFS()
	text, err := os.ReadFile(*recordsFile)
	o.check(err)
	lines := slices.Collect(strings.Lines(string(text)))[:records]
	left := lines
	load := func(n int) {
		o.check(os.WriteFile(o.path("batch.jsonl"), []byte(strings.Join(left[:n], "")), 0o600))
		o.tagma("load batch.jsonl --keyspace packages")
		left = left[n:]
	}
	load(records - 4000)
	o.write(o.client("old"), "default")
	o.putNoise(o.client("old"), 0, 2000, 1) // so that the upload has several chunks
	o.tagma("user add margarethe --no-password --keyspace accounting")

	for _, step := range []string{"PUT LOCK", "POST uploads", "PUT chunks", "POST chunks"} {
		o.killAt(step, o.addBackup())
		o.requireListed(0)
	}
	o.server.Intercept(locals3.Flaky(20))
	o.tagma(o.addBackup())
	for i, step := range []string{"GET part", "PUT part", "PUT index", "DELETE LOCK"} {
		load(500)
		o.killAt(step, o.addBackup())
		o.requireListed(max(1, i))
	}
	for _, step := range []string{"PUT LOCK", "GET part", "DELETE complete", "DELETE index", "DELETE part", "DELETE LOCK"} {
		o.killAt(step, prune)
		o.tagma("backup ls " + seriesURL)
	}
	o.killAt("GET part", verify)
	o.tagma(verify)
	o.requireRefusals()
	o.refuses(1, "rejects the credentials", o.addBackup(), "AWS_SECRET_ACCESS_KEY=wrong")

	o.inflate()
	o.server.Intercept(locals3.Flaky(20))
	load(len(left))
	o.requireLaterPages()
	o.requireNoLeftovers()
	o.requireHidden(append(o.textsOf(lines), "margarethe", "accounting", "packages")...)

	o.stop("old/node-*")
	restore := "restore " + seriesURL + " --spare-keys --dir new --operator old/operator" + identity
	o.killAt("GET part", restore)
	o.server.Intercept(locals3.Flaky(3)) // it makes few requests
	o.tagma(restore)
	o.start("new/node-*")
	if o.cli.Output("dump", "--keyspace", "packages", "--dir", "new") != strings.Join(lines, "") {
		t.Error("the dump differs from the records")
	}
}

// SeaweedFS keeps a checksum of what it stores, so it fails a download instead of returning changed bytes.
func TestCorruptDiskOfSeaweedFS(t *testing.T) {
	o, endpoint := newCluster(t, 1, func(*client.Genesis) {}).withSeaweedFS()
	o.cli = o.cli.Env(locals3.Environment(endpoint.String(), o.path("home"))...)
	o.write(o.client("old"), "default")
	o.putNoise(o.client("old"), 0, 125, 1)
	o.tagma(o.addBackup())
	index, part := o.anIndexAndPart()
	content := o.get(part)
	o.put(part, content) // the server has not cached this copy
	o.corruptVolumes(content[len(content)/2:][:64])
	o.check(o.direct.Delete(t.Context(), ledgerKey)) // so that the next backup reads everything

	t.Log(o.exits(4, part+" cannot be read", o.addBackup()))
	o.tagma("restore " + seriesURL + " --keyspace default --as copy" + identity)
	o.exits(0, `"version":1`, "get counter -w json --keyspace copy")
	o.tagma("backup prune " + seriesURL + " " + path.Dir(index))
	o.tagma(o.addBackup())
	o.tagma("verify " + seriesURL + identity)
}

// corruptVolumes overwrites some bytes wherever the running server has stored them.
func (o *offsite) corruptVolumes(stored []byte) {
	found := false
	for _, volume := range o.glob("seaweedfs/*.dat") {
		raw, err := os.ReadFile(volume)
		o.check(err)
		if !bytes.Contains(raw, stored) {
			continue
		}
		found = true
		f, err := os.OpenFile(volume, os.O_WRONLY, 0)
		o.check(err)
		_, err = f.Write(bytes.ReplaceAll(raw, stored, make([]byte, len(stored))))
		o.check(err)
		o.check(f.Close())
	}
	if !found {
		o.Fatal("no volume has the bytes")
	}
}

func (o *offsite) textsOf(records []string) (texts []string) {
	for _, line := range records {
		var r struct{ Key, Value string }
		o.check(json.Unmarshal([]byte(line), &r))
		texts = append(texts, r.Key, r.Value)
	}
	return texts
}

func (o *offsite) requireNoLeftovers() {
	unfinished, err := o.direct.ListMultipartUploads(o.Context(), &s3.ListMultipartUploadsInput{Bucket: new(locals3.Bucket)})
	o.check(err)
	for _, upload := range unfinished.Uploads {
		o.Errorf("the upload of %s is unfinished", *upload.Key)
	}
	if left := o.objects(); len(left) != 6 { // an index, its marker, a genesis and three layers
		o.Errorf("the prune has left %.1000v", fmt.Sprint(left))
	}
}

// costs are those of the runs of one command.
type costs struct{ seconds, mebibytes []float64 }

func median(x []float64) float64 { return slices.Sorted(slices.Values(x))[len(x)/2] }

// measure polls for the peak of resident memory, because the figure from wait4 includes the parent's.
func (c *cluster) measure(line string, into *costs) {
	var output strings.Builder
	cmd, ended, began := c.cli.Command(strings.Fields(line)...), make(chan error), time.Now()
	cmd.Stderr = &output
	c.check(cmd.Start())
	go func() { ended <- cmd.Wait() }()
	for kib, tick := 0.0, time.Tick(20*time.Millisecond); ; {
		select {
		case <-tick:
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid)) // it may have ended
			_, peak, _ := strings.Cut(string(status), "VmHWM:")
			_, _ = fmt.Sscan(peak, &kib)
		case err := <-ended:
			if err != nil || strings.Contains(output.String(), "warning") {
				c.Fatalf("%s: %v\n%s", line, err, &output)
			}
			into.seconds, into.mebibytes = append(into.seconds, time.Since(began).Seconds()), append(into.mebibytes, kib/1024)
			c.Logf("%.45s: %.2f s, %.0f MiB, and %.2f s of CPU", line, time.Since(began).Seconds(), kib/1024, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
			return
		}
	}
}

// TestOffsiteCosts prints the time and memory of encrypted backups to S3 beside those of plain local ones.
func TestOffsiteCosts(t *testing.T) {
	o, endpoint := newCluster(t, 1, func(*client.Genesis) {}).withSeaweedFS()
	o.cli = o.cli.Env(locals3.Environment(endpoint.String(), o.path("home"))...)
	x := o.client("old")
	kinds := []struct{ name, args string }{{"single backup", "single"}, {"first of a series", "series --incremental"}, {"after 1% of changes", "series --incremental"}}
	var local, remote, grown [3]costs
	round := func(name string, megabytes int, plain, encrypted *[3]costs) {
		for k, kind := range kinds {
			if k == 2 {
				o.putNoise(x, 0, 250*megabytes, 100)
			} else {
				o.discardBackups()
			}
			if plain != nil {
				o.measure("backup local/"+kind.args, &plain[k])
			}
			o.measure("backup "+bucketURL+name+"/"+kind.args+o.encrypt, &encrypted[k])
		}
	}
	o.putNoise(x, 0, *small*250, 1)
	for i := range *rounds {
		round(fmt.Sprint("small", i), *small, &local, &remote)
	}
	for k, kind := range kinds {
		l, r := median(local[k].seconds), median(remote[k].seconds)
		t.Logf("%d MB, %s: plain local %.2f s, encrypted S3 %.2f s: %.2f× (target 1.5×)", *small, kind.name, l, r, r/l)
	}
	if *large == 0 {
		return
	}
	o.putNoise(x, *small*250, *large*250, 1)
	round("large", *large, nil, &grown)
	for k, kind := range kinds {
		before, after := median(remote[k].mebibytes), median(grown[k].mebibytes)
		t.Logf("encrypted S3, %s: %.0f MiB at %d MB, %.0f MiB at %d MB: %.2f× (target 1.5×)", kind.name, before, *small, after, *large, after/before)
	}
}
