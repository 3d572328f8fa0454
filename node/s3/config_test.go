package s3

import (
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

const (
	role        = "arn:aws:iam::123456789012:role/backup"
	profileKeys = "aws_access_key_id = " + locals3.AccessKey + "\naws_secret_access_key = " + locals3.SecretKey + "\n"
)

func writeFile(variable, text string) {
	must(0, os.WriteFile(os.Getenv(variable), []byte(text), 0o600))
}

// It sends no request, because it clears the variables that name the test's server.
func TestProfileNamesTheServer(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_REGION"} {
		t.Setenv(name, "")
	}
	writeFile("AWS_CONFIG_FILE", "[default]\nendpoint_url = http://127.0.0.1:1/\n[profile b]\nregion = north\nservices = own\n[services own]\ns3 =\n  endpoint_url = https://127.0.0.1:2\n")
	for profile, want := range map[string]string{"": "http://127.0.0.1:1 us-east-1", "b": "https://127.0.0.1:2 north"} {
		t.Setenv("AWS_PROFILE", profile)
		if c := must(f.config()); c.store.url.String()+" "+c.store.region != want {
			t.Errorf("profile %q gives %+v, want %s", profile, c.store, want)
		}
	}
	t.Setenv("AWS_ENDPOINT_URL", "http://user:"+locals3.SecretKey+"@127.0.0.1:1")
	_, err := f.config()
	requireError(t, err, "does not have the form")
}

func TestAWSIsNoFallback(t *testing.T) {
	f := newFixture(t)
	f.unset("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
	for _, profile := range []string{"web_identity_token_file = token\n", "source_profile = base\n[profile base]\n" + profileKeys} {
		writeFile("AWS_CONFIG_FILE", "[default]\nrole_arn = "+role+"\n"+profile)
		_, err := f.config()
		requireError(t, err, "AWS_ENDPOINT_URL_STS")
	}
	writeFile("AWS_CONFIG_FILE", "")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "token")
	_, err := f.config()
	requireError(t, err, "AWS_ENDPOINT_URL_STS")
	f.unset("AWS_ENDPOINT_URL_S3")
	_, err = f.config()
	requireError(t, err, "neither an S3 endpoint nor a region")
	t.Setenv("AWS_PROFILE", "misspelt")
	_, err = f.config()
	requireError(t, err, `no profile "misspelt"`)
}

func TestCredentialsFromAFile(t *testing.T) {
	f := newFixture(t)
	writeFile("AWS_SHARED_CREDENTIALS_FILE", "[default]\n"+profileKeys)
	f.unset("AWS_SECRET_ACCESS_KEY")
	requireError(t, f.list(), "found no complete S3 credentials")
	f.unset("AWS_ACCESS_KEY_ID")
	must(0, f.list())
	writeFile("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id = a#b;c # comment\naws_secret_access_key = d#e\n")
	if v := must(must(f.config()).credentials.Retrieve(t.Context())); v.AccessKeyID != "a#b;c" || v.SecretAccessKey != "d#e" {
		t.Errorf("the keys are read as %q and %q", v.AccessKeyID, v.SecretAccessKey)
	}
	writeFile("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_secret_access_key "+locals3.SecretKey+"\n")
	requireError(t, f.list(), "found no complete S3 credentials")
}

// recorder is a transport that sends nothing.
type recorder struct{ request *http.Request }

func (r *recorder) RoundTrip(request *http.Request) (*http.Response, error) {
	r.request = request
	return nil, errTooLarge
}

// firstRequest returns the request with which a command would read the object x.
func (f *fixture) firstRequest(bucket string) *http.Request {
	c, r := must(f.config()), new(recorder)
	if _, err := c.store.newClient(bucket, c.credentials, r).GetObject(f.t.Context(), &awss3.GetObjectInput{Bucket: &bucket, Key: new("x")}); r.request == nil {
		f.t.Fatal(err)
	}
	return r.request
}

func TestEndpointOfAWSNamesTheRegion(t *testing.T) {
	for host, region := range map[string]string{"s3.eu-west-1.amazonaws.com": "eu-west-1", "s3-us-gov-west-1.amazonaws.com": "us-gov-west-1",
		"s3-fips.us-west-2.amazonaws.com": "us-west-2", "bucket.vpce-1a.s3.eu-west-1.vpce.amazonaws.com": "eu-west-1",
		"s3.xx-north-9.amazonaws.com": "xx-north-9", "s3.amazonaws.com": "us-east-1", "s3-own.eu-west-1.elb.amazonaws.com": "us-east-1"} {
		f := newFixture(t)
		f.unset("AWS_ENDPOINT_URL_S3", "AWS_REGION")
		t.Setenv("AWS_ENDPOINT_URL", "https://"+host)
		if r := f.firstRequest("backups.example"); !strings.Contains(r.Header.Get("Authorization"), "/"+region+"/s3/") || r.URL.Path != "/backups.example/x" {
			t.Errorf("%s gives %s with %s", host, r.URL, r.Header.Get("Authorization"))
		}
	}
}

func TestSettingsChooseTheHost(t *testing.T) {
	for _, c := range []struct{ profile, want, warning string }{
		{"endpoint_url = https://store.invalid\n", "store.invalid/backups/x", ""},
		{"endpoint_url = https://store.invalid\ns3 =\n  addressing_style = virtual\n", "backups.store.invalid/x", ""},
		{"endpoint_url = https://127.0.0.1:1\ns3 =\n  addressing_style = virtual\n", "127.0.0.1:1/backups/x", ""},
		{"endpoint_url = https://store.invalid\ns3 =\n  max_bandwidth = 1MB/s\n", "store.invalid/backups/x", `"max_bandwidth"`},
		{"s3 =\n  addressing_style = path\n  use_dualstack_endpoint = false\n  signature_version = s3v4\n", "s3.us-east-1.amazonaws.com/backups/x", ""},
		{"endpoint_url = https://store.invalid\ns3 =\n  addressing_style = host\n", "store.invalid/backups/x", "addressing_style is ignored"},
		{"endpoint_url = https://store.invalid\n[profile b]\ns3 =\n  addressing_style = virtual\n", "store.invalid/backups/x", ""},
		{"endpoint_url = https://store.invalid\nuse_fips_endpoint = true\nuse_dualstack_endpoint = true\n", "store.invalid/backups/x", ""},
		{"use_dualstack_endpoint = false\n", "backups.s3.us-east-1.amazonaws.com/x", ""},
		{"s3 =\n  use_accelerate_endpoint = true\n", "backups.s3-accelerate.amazonaws.com/x", ""},
		{"use_fips_endpoint = true\n", "backups.s3-fips.us-east-1.amazonaws.com/x", ""},
		{"endpoint_url = https://store.invalid\nignore_configured_endpoint_urls = true\n", "backups.s3.dualstack.us-east-1.amazonaws.com/x", ""},
		{"region = cn-north-1\nuse_fips_endpoint = true\n", "backups.s3.dualstack.cn-north-1.amazonaws.com.cn/x", ""},
		{"region = eu-west-1\nendpoint_url = https://s3.amazonaws.com\n", "backups.s3.dualstack.eu-west-1.amazonaws.com/x", ""},
		{"region = xx-north-9\nendpoint_url = https://s3.xx-north-9.amazonaws.com\n", "backups.s3.dualstack.xx-north-9.amazonaws.com/x", ""},
		{"region = cn-north-9\n", "backups.s3.dualstack.cn-north-9.amazonaws.com.cn/x", ""},
		{"endpoint_url = https://oss-cn-hangzhou.aliyuncs.com\n", "backups.oss-cn-hangzhou.aliyuncs.com/x", ""},
		{"endpoint_url = https://storage.googleapis.com\n", "backups.storage.googleapis.com/x", ""},
		{"region = my_region\nendpoint_url = https://store.invalid\n", "store.invalid/backups/x", ""},
	} {
		f := newFixture(t)
		f.unset("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_REGION")
		writeFile("AWS_CONFIG_FILE", "[default]\nregion = us-east-1\n"+c.profile)
		if u := f.firstRequest(locals3.Bucket).URL; u.Host+u.Path != c.want {
			t.Errorf("%q gives %s, want %s", c.profile, u.Host+u.Path, c.want)
		}
		f.requireWarning(c.warning)
	}
}

func TestInvalidSettingsAreNamed(t *testing.T) {
	for want, profile := range map[string]string{
		"mfa_serial": "role_arn = " + role + "\nmfa_serial = 1\nsource_profile = base\n[profile base]\n" + profileKeys,
		"absent":     "role_arn = " + role + "\nsource_profile = absent\n",
		"role_arn":   "web_identity_token_file = token\n",
	} {
		f := newFixture(t)
		f.unset("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
		writeFile("AWS_CONFIG_FILE", "[default]\n"+profile)
		_, err := f.config()
		requireError(t, err, want)
	}
}

func TestServerSideEncryption(t *testing.T) {
	f := newFixture(t)
	t.Setenv("TAGMA_S3_SSE_KMS_KEY_ID", "alias/backups")
	requireError(t, f.list(), "does not select KMS")
	t.Setenv("TAGMA_S3_SSE", "kms")
	requireError(t, f.list(), "set it to AES256")
	t.Setenv("TAGMA_S3_SSE", "aws:kms")
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		const header = "x-amz-server-side-encryption"
		step, want := locals3.Step(r), ""
		if step == "POST uploads" || (r.Method == http.MethodPut && step != "PUT chunks") {
			want = "aws:kms alias/backups"
		}
		got := strings.TrimSpace(r.Header.Get(header) + " " + r.Header.Get(header+"-aws-kms-key-id"))
		if signed := strings.Contains(r.Header.Get("Authorization"), header); got != want || signed != (want != "") {
			t.Errorf("%s asks for %q, want %q; signed: %t", step, got, want, signed)
		}
		store.ServeHTTP(w, r)
	})
	must(f.backUp(random(chunkBytes + 1)))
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
