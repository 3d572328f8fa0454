//go:build deploy && linux

package kubernetes

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// bucketClient connects to the store of startS3.
func (o *operator) bucketClient() *minio.Client {
	words := strings.Fields(o.run(`echo "${AWS_ENDPOINT_URL#https://}" "$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY"`))
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM([]byte(o.run("cat ca.pem")))
	store, err := minio.New(words[0], &minio.Options{Creds: credentials.NewStaticV4(words[1], words[2], ""), Secure: true, Region: "us-east-1",
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority}}})
	check(o.T, err)
	return store
}

// spoilSeries flips a bit in one encrypted file. It also deletes the ledger, as if an earlier release
// had written the series, so that the next job reaches the file instead of one of the next 24.
func (o *operator) spoilSeries(prefix string) (key string) {
	store := o.bucketClient()
	for object := range store.ListObjectsIter(o.Context(), "backups", minio.ListObjectsOptions{Prefix: prefix + "/parts.age/"}) {
		check(o.T, object.Err)
		key = object.Key
	}
	object, err := store.GetObject(o.Context(), "backups", key, minio.GetObjectOptions{})
	check(o.T, err)
	raw, err := io.ReadAll(object)
	check(o.T, err)
	check(o.T, object.Close())
	raw[len(raw)/2] ^= 1
	_, err = store.PutObject(o.Context(), "backups", key, bytes.NewReader(raw), int64(len(raw)), minio.PutObjectOptions{})
	check(o.T, err)
	check(o.T, store.RemoveObject(o.Context(), "backups", prefix+"/.checks/ledger", minio.RemoveObjectOptions{}))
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
