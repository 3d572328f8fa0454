package s3_test

import (
	"cmp"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/tagma-db/tagma/internal/lab/locals3"
)

// location is the series that a trial must list.
const location = "s3://" + locals3.Bucket + "/shop"

const never = "2999-01-01T00:00:00Z" // when credentials expire

// Trial is a case whose files exist, and whose services run until the test ends.
type Trial struct {
	// Environment is all that a program needs. Of two values of a variable, the later counts.
	Environment []string

	secret string

	mu      sync.Mutex
	outcome string
}

// Start prepares a trial. In the texts of a case, {http} and {https} stand for the mock's two
// endpoints, {ca} for its certificate, and {home} for the directory with the files.
func (c Case) Start(t testing.TB) *Trial {
	trial, home := &Trial{secret: cmp.Or(c.Secret, "secret")}, t.TempDir()
	plain, secure := httptest.NewServer(trial), httptest.NewUnstartedServer(trial)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	t.Cleanup(plain.Close)
	t.Cleanup(secure.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	fill := strings.NewReplacer("{http}", plain.URL, "{https}", secure.URL, "{home}", home, "{ca}", string(ca)).Replace
	files := map[string]string{".aws/config": c.Config, ".aws/credentials": c.Credentials, "ca.pem": "{ca}", "token": "jwt", "output": output(`"Version": 1`)}
	maps.Copy(files, c.Files)
	for name, text := range files {
		if text == "" {
			continue
		} else if err := cmp.Or(os.MkdirAll(filepath.Dir(filepath.Join(home, name)), 0o700), os.WriteFile(filepath.Join(home, name), []byte(fill(text)), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for _, variable := range strings.Fields(baseEnvironment + " " + c.Variables) {
		trial.Environment = append(trial.Environment, fill(variable))
	}
	return trial
}

const baseEnvironment = `HOME={home} XDG_CACHE_HOME={home}/cache AWS_ENDPOINT_URL_S3={http} AWS_ENDPOINT_URL_SSO={http} AWS_ENDPOINT_URL_SSO_OIDC={http}
	AWS_ENDPOINT_URL_SIGNIN={http} AWS_EC2_METADATA_SERVICE_ENDPOINT={http} AWS_EC2_METADATA_DISABLED=true`

// Outcome describes the last listing that was signed correctly, as in "key+token in north over TLS".
// It leaves out the default region. It is empty if there was none.
func (trial *Trial) Outcome() string {
	trial.mu.Lock()
	defer trial.mu.Unlock()
	return trial.outcome
}

// ServeHTTP is S3, STS, the SSO portal, and the metadata services of an instance and a container.
// The access keys that they grant tell who has granted them, and for what.
func (trial *Trial) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	keys := func(id string) string {
		return fmt.Sprintf(`{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": %q, "Expiration": %q}`, id, trial.secret, never)
	}
	status, answer := http.StatusOK, ""
	switch route := r.Method + " " + strings.TrimRight(r.URL.Path, "/"); {
	case route == "GET /"+locals3.Bucket:
		status, answer = trial.list(r)
	case route == "POST ", r.RequestURI == "/exact", r.RequestURI == "/exact?tenant=1", r.RequestURI == "/slash/":
		status, answer = trial.grant(r)
	case route == "PUT /latest/api/token":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
		answer = "token"
	case route == "GET /latest/meta-data/iam/security-credentials":
		answer = "role"
	case route == "GET /latest/meta-data/iam/security-credentials/role":
		answer = keys("instance")
	case route == "GET /container":
		answer = keys(strings.TrimSuffix("container."+r.Header.Get("Authorization"), "."))
	case route == "GET /federation/credentials":
		answer = fmt.Sprintf(`{"roleCredentials": {"accessKeyId": "sso.%s", "secretAccessKey": %q, "expiration": 32000000000000}}`, r.Header.Get("X-Amz-Sso_bearer_token"), trial.secret)
	case route == "POST /token":
		answer = `{"accessToken": "renewed", "expiresIn": 3600}`
	default:
		status = http.StatusNotFound
	}
	w.WriteHeader(status)
	_, _ = io.WriteString(w, answer) // the client may be gone
}

var authorization = regexp.MustCompile(`Credential=([^/]+)/\d+/([^/]+)/.*SignedHeaders=([^,]+),.*Signature=(\w+)`)

func (trial *Trial) list(r *http.Request) (status int, answer string) {
	const refusal = "<Error><Code>SignatureDoesNotMatch</Code></Error>"
	parts := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	when, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	if parts == nil || err != nil || !slices.Contains([]string{"us-east-1", "north", "south"}, parts[2]) {
		return http.StatusForbidden, refusal
	}
	outcome, region, again := parts[1], parts[2], r.Clone(r.Context())
	maps.DeleteFunc(again.Header, func(name string, _ []string) bool {
		return !slices.Contains(strings.Split(parts[3], ";"), strings.ToLower(name))
	})
	err = v4.NewSigner().SignHTTP(r.Context(), aws.Credentials{AccessKeyID: outcome, SecretAccessKey: trial.secret}, again, r.Header.Get("X-Amz-Content-Sha256"), "s3", region, when)
	if err != nil || !strings.HasSuffix(again.Header.Get("Authorization"), parts[4]) {
		return http.StatusForbidden, refusal
	}
	if token := r.Header.Get("X-Amz-Security-Token"); token != "" {
		outcome += "+" + token
	}
	if region != "us-east-1" {
		outcome += " in " + region
	}
	if r.TLS != nil {
		outcome += " over TLS"
	}
	trial.mu.Lock()
	defer trial.mu.Unlock()
	trial.outcome = outcome
	return http.StatusOK, "<ListBucketResult><Name>" + locals3.Bucket + "</Name></ListBucketResult>"
}

// grant refuses the role "denied", and states no expiry for the role "lasting".
func (trial *Trial) grant(r *http.Request) (status int, answer string) {
	role, to, expiry := path.Base(cmp.Or(r.FormValue("RoleArn"), "web")), r.FormValue("WebIdentityToken"), "<Expiration>"+never+"</Expiration>"
	if parts := authorization.FindStringSubmatch(r.Header.Get("Authorization")); parts != nil {
		to = parts[1]
	}
	if id := r.FormValue("ExternalId"); id != "" {
		to += "." + id + "." + r.FormValue("RoleSessionName") + "." + r.FormValue("DurationSeconds")
	}
	switch role {
	case "denied":
		return http.StatusForbidden, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"
	case "lasting":
		expiry = ""
	}
	return http.StatusOK, fmt.Sprintf(`<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%s.%s</AccessKeyId>`+
		`<SecretAccessKey>%s</SecretAccessKey>%s</Credentials></%[1]sResult></%[1]sResponse>`, r.FormValue("Action"), role, to, trial.secret, expiry)
}
