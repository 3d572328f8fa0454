//go:build deploy && linux

package kubernetes

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/platform"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// oneSmallHost takes the place of the image's repository in the manual.
const oneSmallHost = "tagma,onePodPerHost=false,resources.requests.cpu=10m,resources.requests.memory=64Mi"

func TestChartOnKubelet(t *testing.T) {
	platform.Sandbox(t, func(dir string) { prepare(t, dir) }, func(dir string) {
		manual := platform.OpenManual(t, os.DirFS(root), platform.Kubernetes)
		startHost(t, dir)
		t.Run("upgrade", func(t *testing.T) {
			o := newOperator(t, manual, dir)
			o.use("previous")
			o.follow("tagma init", "YOUR_REPOSITORY", oneSmallHost+",image.tag="+previousTag)
			o.use("current")
			previous, current := o.startApplication("previous"), o.startApplication("current")
			o.underLoad([]*application{previous, current}, o.replaceImages)
			o.underLoad([]*application{current}, o.enableNewestProtocol) // which the previous release's gateway lacks
			o.backUpAndRestore([]*application{current})
			o.checkBackupReportsDamage()
		})
		t.Run("install", func(t *testing.T) {
			o := newOperator(t, manual, dir)
			o.use("current")
			o.follow("tagma init", "YOUR_REPOSITORY", oneSmallHost)
			o.forwardPort()
			o.serveEtcd()
			o.administer()
			o.loseVolumes()
			o.checkSidecar()
			o.killNodes()
		})
	})
}

// forwardPort gives the operator its only way to the cluster, until the test ends. The test keeps
// the job and the variable of the block's shell.
func (o *operator) forwardPort() {
	o.follow("kubectl port-forward", "2>&1 &\n", "2>&1 &\necho $! >forward.pid\n")
	o.env = append(o.env, "TAGMA_VIA=0=127.0.0.1:7400")
	o.Cleanup(func() {
		o.run(`loop=$(cat forward.pid); kill -STOP $loop; kill -KILL $(cat /proc/$loop/task/*/children) $loop`)
	})
}

func (o *operator) serveEtcd() {
	o.run("helm upgrade tagma deploy/helm/tagma --reset-then-reuse-values --set gateway.service.clusterIP=None,gateway.resources.requests.cpu=10m,gateway.resources.requests.memory=64Mi")
	o.follow("gateway.enabled=true")
	o.expect(o.follow("gateway-client.yaml"), "OK\n", "https://tagma-gateway.default.svc:2379")
	o.expect(o.run("kubectl exec client -- etcdctl endpoint status --cluster"), "https://tagma-gateway.default.svc:2379")
	o.expect(o.run("tagma get greeting --dir shop"), "hello")
	o.expect(o.run("kubectl get endpointslices -l kubernetes.io/service-name=tagma-gateway -o jsonpath='{..ready}'"), "true true")
	curl := `curl --silent --show-error --noproxy '*' --cacert ca.pem https://tagma-gateway.default.svc:2379/v1/keys/greeting \
		--resolve "tagma-gateway.default.svc:2379:$(kubectl get pods -l app.kubernetes.io/name=tagma-gateway -o jsonpath='{.items[0].status.podIP}')"`
	o.expect(o.run(curl+" --cert client.pem --key client.key"), "hello")
	if r := o.try(curl); r.Code == 0 {
		o.Errorf("a gateway serves a client without a certificate: %s", r)
	}
}

// administer runs the commands that need more than one node.
func (o *operator) administer() {
	if r := o.try("env -u TAGMA_VIA tagma status --dir shop --timeout 2s"); r.Code == 0 {
		o.Fatalf("the operator reaches the nodes without the forwarded port: %s", r)
	}
	for _, command := range []string{"upgrade", "node set 1 --capacity 2", "backup monday", "restore monday --keyspace default --as monday", "defrag", "events"} {
		o.Log(o.run("tagma " + command + " --dir shop"))
	}
	o.expect(o.run("tagma get greeting --keyspace monday --dir shop"), "hello")
	o.expect(o.try("tagma doctor --dir shop").Stdout, "4 of 4 nodes answer", "4 of 4 nodes report their traffic")
	if secrets := o.run("kubectl get secrets -o yaml"); strings.Contains(secrets, o.run("base64 -w 0 shop/operator/key.pem")) {
		o.Error("the operator's key is in a Secret")
	}
	if mounts := o.run("kubectl get pod tagma-0 -o jsonpath='{.spec.containers[*].volumeMounts[*].name}'"); mounts != "data config" {
		o.Errorf("a running node mounts %s, and must not see the other nodes' keys", mounts)
	}
}

// killNodes ends all nodes at once with SIGKILL. It also checks the logs that they and the gateways have written.
func (o *operator) killNodes() {
	logs := o.run("kubectl logs -l 'app.kubernetes.io/name in (tagma,tagma-gateway)' --tail=-1 2>/dev/null")
	for line := range strings.SplitSeq(logs, "\n") {
		if !json.Valid([]byte(line)) || strings.Contains(line, "the member list names only this gateway") {
			o.Errorf("a pod has logged %q", line)
		}
	}
	o.run(`tagma put before-the-kill yes --dir shop
		ids=$(kubectl get pods tagma-{0,1,2,3} -o jsonpath='{.items[*].status.containerStatuses[0].containerID}')
		for id in $ids; do ctr --namespace k8s.io tasks kill --signal SIGKILL "${id#containerd://}"; done
		kubectl wait pods tagma-{0,1,2,3} --for=jsonpath='{.status.containerStatuses[0].lastState.terminated.exitCode}'=137 --timeout=5m
		until tagma status --dir shop; do sleep 1; done`)
	o.expect(o.run("tagma get before-the-kill --dir shop"), "yes")
}

// checkSidecar checks the port that a sidecar opens to other pods.
func (o *operator) checkSidecar() {
	o.startApplication("current")
	const status = `curl --silent --noproxy '*' --output /dev/null --write-out '%{http_code}' "http://$(kubectl get pod current -o jsonpath='{.status.podIP}'):2381"`
	o.expect(o.run(status+"/metrics"), "200")
	o.expect(o.run(status+"/v1/keys/greeting"), "404")
}

// loseVolumes restarts all pods at once, after the deadline for founding members. Node 1 then
// loses its volume twice: it rejoins by itself, and the second time an operator replaces it.
func (o *operator) loseVolumes() {
	const awaitHealth = "until tagma status --dir shop; do sleep 1; done"
	o.run("helm upgrade tagma deploy/helm/tagma --reset-then-reuse-values --set bootstrapUntil=2020-01-01T00:00:00Z")
	o.run("kubectl delete pods tagma-{0,1,2,3}; " + awaitHealth)
	key := "cat " + o.sandbox + "/volumes/$(kubectl get pvc data-tagma-1 -o jsonpath='{.spec.volumeName}')/node/key.pem"
	founding := o.run(key)
	// A pod that starts before its Secret exists must fail, and see the Secret at a later attempt.
	o.run(`kubectl get secret tagma-node-1 -o yaml >secret.yaml
		kubectl delete secret/tagma-node-1 pvc/data-tagma-1 pod/tagma-1
		until kubectl get pod tagma-1 -o jsonpath='{.status.initContainerStatuses[0]..exitCode}' | grep '[1-9]'; do sleep 1; done
		grep -v 'resourceVersion:' secret.yaml | kubectl create -f -
		` + awaitHealth)
	if o.run(key) == founding {
		o.Error("a node that lost its volume still uses its old key")
	}
	o.follow("tagma node replace")
	o.await("kubectl exec client -- etcdctl get greeting | grep hello")
}

// underLoad takes a step while applications write. None of their writes may fail, or be lost.
func (o *operator) underLoad(applications []*application, step func()) {
	ctx, stop := context.WithCancel(o.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, a := range applications {
		writers.Go(func() { a.write(ctx) })
	}
	awaitWrites(o, applications)
	step()
	awaitWrites(o, applications)
	stop()
	writers.Wait()
	for _, a := range applications {
		o.Logf("the gateway of the %s build acknowledged %d writes; the slowest took %v", a.name, a.acknowledged.Load(), a.slowest)
		if len(a.failures) > 0 {
			o.Errorf("%d of its writes failed: %v", len(a.failures), a.failures[:min(5, len(a.failures))])
		}
		check(o, a.hasAllKeys())
	}
}

func (o *operator) replaceImages() {
	pods := "kubectl get pods tagma-{0,1,2,3} -o jsonpath='{.items[*].metadata.uid}'"
	before := o.run(pods)
	o.follow("--set image.tag=")
	o.forwardPort()
	if o.run(pods) != before {
		o.Error("helm upgrade has replaced a pod")
	}
	o.expect(o.run("kubectl exec tagma-0 -- tagma version"), compat.NewestVersion)
	o.restartNodes()
	o.expect(o.run("kubectl exec tagma-0 -- tagma version"), release.Version)
}

func (o *operator) enableNewestProtocol() {
	o.run(platform.ProtocolCheck(client.NewestProtocol() - 1))
	o.follow("tagma upgrade")
	o.run(platform.ProtocolCheck(client.NewestProtocol()))
}

// restartNodes follows the manual's loop, which also succeeds if it stops early at a fault.
func (o *operator) restartNodes() {
	o.follow("/eviction")
	o.expect(o.run("kubectl get statefulset tagma -o jsonpath='{.status.updatedReplicas} updated'"), "4 updated")
}

// startS3 starts SeaweedFS with an empty bucket, and a certificate from the private authority.
func (o *operator) startS3() {
	secret := rand.Text()
	variables := []string{"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=" + secret, "AWS_REGION=us-east-1", "AWS_ENDPOINT_URL=https://10.88.0.1:8333"}
	check(o, os.WriteFile(o.dir+"/s3.env", []byte(strings.Join(variables, "\n")+"\n"), 0o600))
	check(o, os.WriteFile(o.dir+"/s3.json", fmt.Appendf(nil, `{"identities": [{"name": "test", "credentials": [{"accessKey": "test", "secretKey": %q}],
		"actions": ["Admin", "Read", "Write", "List"]}]}`, secret), 0o600))
	// SeaweedFS insists on sockets in /tmp, and a file system there may hide its binary and directory.
	o.Cleanup(testcluster.NewCLI(o.T, "unshare", "HOME=/tmp", "TMPDIR=/tmp").In(o.dir).Start("--mount", "sh", "-ec", `
		exec 3<"$(command -v weed)"
		mount --bind . /mnt
		cd /mnt
		mount -t tmpfs tmpfs /tmp
		mkdir objects
		exec /proc/self/fd/3 server -dir=objects -ip=10.88.0.1 -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=64 \
			-volume.max=100 -s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.cert.file=s3.pem -s3.key.file=s3.key`).Kill)
	o.env = append(append(o.env, variables...), "AWS_CA_BUNDLE="+o.dir+"/ca.pem")
	o.await(`curl --fail --silent --show-error --noproxy '*' --cacert ca.pem --aws-sigv4 aws:amz:us-east-1:s3 --user "test:$AWS_SECRET_ACCESS_KEY" --request PUT "$AWS_ENDPOINT_URL/backups"`)
}

func (o *operator) backUpAndRestore(applications []*application) {
	o.startS3()
	o.run("helm upgrade tagma deploy/helm/tagma --reset-then-reuse-values --set backup.resources.requests.cpu=10m,backup.resources.requests.memory=64Mi")
	o.follow("age-keygen")
	if r := o.try("tagma verify s3://backups/shop"); r.Code == 0 || !strings.Contains(r.Text(), "--identity") {
		o.Errorf("the backup is not encrypted: %s", r)
	}

	o.run(fmt.Sprintf(`kubectl delete job first-backup --cascade=foreground
		kubectl scale statefulset tagma --replicas=0
		kubectl delete pvc --all
		rm -r %s/volumes/*/node`, o.sandbox))
	o.follow("--propose restore.txt")
	o.follow("helm uninstall")
	o.follow("restore.url=s3:")
	for _, a := range applications {
		testcluster.Await(o, a.hasAllKeys)
	}
	o.run("tagma put restored yes --dir shop; tagma node set 1 --capacity 2 --dir shop")

	// Its restore step runs again when a pod restarts, and must keep the newer data.
	o.run("kubectl delete pods tagma-{0,1,2,3}; until tagma status --dir shop; do sleep 1; done")
	o.expect(o.run("tagma get restored --dir shop"), "yes")

	o.follow("restore.url= ")
	o.restartNodes()
	o.follow("kubectl delete secret tagma-restore")
	o.run("kubectl create job second-backup --from cronjob/tagma-backup; kubectl wait job/second-backup --for=condition=Complete --timeout=5m")
	o.Log(o.run("tagma verify s3://backups/shop2 --identity backup.key"))
}
