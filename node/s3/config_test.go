package s3

import (
	"encoding/pem"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func writeFile(variable, text string) {
	must(0, os.WriteFile(os.Getenv(variable), []byte(text), 0o600))
}

// It sends no request, because it clears the variables that name the test's server.
func TestProfileNamesTheServer(t *testing.T) {
	newFixture(t)
	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_REGION"} {
		t.Setenv(name, "")
	}
	writeFile("AWS_CONFIG_FILE", "[default]\nendpoint_url = http://127.0.0.1:1/\n[profile b]\nregion = north\nservices = own\n[services own]\ns3 =\n  endpoint_url = https://127.0.0.1:2\n")
	for profile, want := range map[string]string{"": "http://127.0.0.1:1 us-east-1", "b": "https://127.0.0.1:2 north"} {
		t.Setenv("AWS_PROFILE", profile)
		if c := must(readConfig()); c.endpoint.String()+" "+c.region != want {
			t.Errorf("profile %q gives %+v, want %s", profile, c, want)
		}
	}
	t.Setenv("AWS_ENDPOINT_URL", "http://user:"+locals3.SecretKey+"@127.0.0.1:1")
	_, err := readConfig()
	requireError(t, err, "does not have the form")
	writeFile("AWS_CONFIG_FILE", "[default]\n"+locals3.SecretKey+"\n")
	_, err = readConfig()
	requireError(t, err, "has a line that is neither")
}

func asksAService() bool {
	return slices.ContainsFunc(must(readConfig()).sources(), func(s source) bool { _, ok := s.Provider.(*credentials.IAM); return ok })
}

// It only reads the configuration, and creates no client.
func TestAWSIsNoFallback(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "token")
	for _, sts := range []string{"", f.URL} {
		if t.Setenv("AWS_ENDPOINT_URL_STS", sts); asksAService() != (sts != "") {
			t.Errorf("AWS_ENDPOINT_URL_STS=%s gives the sources %v", sts, must(readConfig()).sources())
		}
	}
	t.Setenv("AWS_ENDPOINT_URL_S3", "")
	t.Setenv("AWS_PROFILE", "misspelt")
	_, err := readConfig()
	requireError(t, err, "neither an S3 endpoint nor a region")
}

func TestCredentialsFromAFile(t *testing.T) {
	f := newFixture(t)
	writeFile("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id = "+locals3.AccessKey+"\naws_secret_access_key = "+locals3.SecretKey+"\n")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	_, err := f.bucket().List("")
	requireError(t, err, "found no complete S3 credentials")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	// No request follows unless this holds.
	for _, value := range []string{"false", "", "true"} {
		t.Setenv("AWS_EC2_METADATA_DISABLED", value)
		if asksAService() != (value == "false") {
			t.Fatalf("AWS_EC2_METADATA_DISABLED=%s gives the sources %v", value, must(readConfig()).sources())
		}
	}
	must(f.bucket().List(""))
	writeFile("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_secret_access_key "+locals3.SecretKey+"\n")
	_, err = f.bucket().List("")
	requireError(t, err, "malformed")
}

func TestServerNeedsATrustedCertificate(t *testing.T) {
	f, server := newFixture(t), httptest.NewUnstartedServer(locals3.Memory())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	_, err := f.bucket().List("")
	requireError(t, err, "AWS_CA_BUNDLE")
	t.Setenv("AWS_CA_BUNDLE", filepath.Join(t.TempDir(), "ca.pem"))
	writeFile("AWS_CA_BUNDLE", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	must(f.backUp([]byte("value")))
	f.requireNewest([]byte("value"))
}

func TestInvalidURLs(t *testing.T) {
	for _, url := range []string{"s3://", "gs://backups/a", "s3://backups//a", "s3://backups/../a", "s3://key:" + locals3.SecretKey + "@backups", "s3://key:a/b@backups", "s3://backups/a?secret=" + locals3.SecretKey} {
		_, _, err := parseURL(url)
		requireError(t, err, "s3://BUCKET/PREFIX")
	}
}

func FuzzURL(f *testing.F) {
	f.Add("S3://backups/a b/ü%20/")
	f.Add("s3://backups")
	f.Fuzz(func(t *testing.T, url string) {
		allocs.Check(t, len(url), allocs.Limit{PerByte: 8, Fixed: 128 << 10}, func() { _, _, _ = parseURL(url) })
		if name, prefix, err := parseURL(url); err == nil {
			printed := (&bucket{name: name, prefix: prefix}).Path("")
			if n, p, err := parseURL(printed); err != nil || n != name || p != prefix {
				t.Errorf("%q is printed as %q, which is another place: %v", url, printed, err)
			}
		}
	})
}
