//go:build deploy && linux

package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/lab/locals3"
)

// bucketClient connects to the store of startS3.
func (o *operator) bucketClient() locals3.Client {
	words := strings.Fields(o.run(`echo "$AWS_ENDPOINT_URL" "$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY"`))
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM([]byte(o.run("cat ca.pem")))
	return locals3.NewClient(words[0], words[1], words[2], &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority}})
}

// spoilSeries flips a bit in one encrypted file. It also deletes the ledger, as if an earlier release
// had written the series, so that the next job reaches the file instead of one of the next 24.
func (o *operator) spoilSeries(prefix string) (key string) {
	store := o.bucketClient()
	parts, err := store.ETags(o.Context(), prefix+"/parts.age/")
	check(o.T, err)
	key = slices.Max(slices.Collect(maps.Keys(parts)))
	raw, err := store.Get(o.Context(), key)
	check(o.T, err)
	raw[len(raw)/2] ^= 1
	check(o.T, store.Put(o.Context(), key, raw))
	check(o.T, store.Delete(o.Context(), prefix+"/.checks/ledger"))
	return key
}

// checkBackupReportsDamage needs the series of backUpAndRestore.
func (o *operator) checkBackupReportsDamage() {
	const finding = "earlier backups cannot be restored"
	o.run(`kubectl patch cronjob tagma-backup --patch '{"spec":{"suspend":true}}'`) // the hour may end meanwhile
	key := o.spoilSeries("shop2")
	o.run("kubectl create job damaged --from cronjob/tagma-backup; kubectl wait job/damaged --for=condition=Failed --timeout=5m")
	o.expect(o.run("kubectl get job damaged -o jsonpath='{.status.conditions[*].reason}'"), "PodFailurePolicy")
	o.expect(o.run("kubectl logs job/damaged --container backup"), key+" does not match its checksum")
	o.expect(o.try("tagma doctor --dir shop").Stdout, finding)
	o.follow("prune-damaged")
	if report := o.try("tagma doctor --dir shop").Stdout; strings.Contains(report, finding) || !strings.Contains(report, "the last backup is") {
		o.Errorf("after the repair, the doctor says:\n%s", report)
	}
	o.Log(o.run("tagma verify s3://backups/shop2 --identity backup.key"))
}
