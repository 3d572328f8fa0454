package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/logincreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/compat/awscases"
)

func TestSettingsOfReleasedBuildsKeepWorking(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for _, c := range awscases.All() {
		t.Run(c.Name, func(t *testing.T) {
			trial, said := c.Start(t), ""
			for _, variable := range trial.Environment {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			b, err := open(WithWarnings(t.Context(), func(warning string) { said += warning + "\n" }), awscases.Location, timing{pause: time.Microsecond, stall: time.Minute})
			if err == nil {
				_, err = b.List("")
			}
			if err != nil {
				said += err.Error()
			}
			if got := trial.Outcome(); got != c.Want() || (err == nil) != (got != "") || !strings.Contains(said, c.Warning) || (c.Warning == "" && said != "") {
				t.Errorf("the outcome is %q with %q, want %q with %q", got, said, c.Want(), c.Warning)
			}
		})
	}
}

// v0.4 takes this too, but it asks only AWS for it.
func TestSSOTokenNamesTheRegion(t *testing.T) {
	f, _ := withSource(t, func(w http.ResponseWriter, _ *http.Request, _ int64) {
		must(fmt.Fprintf(w, `{"roleCredentials": {"accessKeyId": %q, "secretAccessKey": %q}}`, locals3.AccessKey, locals3.SecretKey))
	})
	writeFile("AWS_CONFIG_FILE", "[default]\nsso_session = work\nsso_account_id = 1\nsso_role_name = backup\n")
	token := must(ssocreds.StandardCachedTokenFilepath("work"))
	must(0, os.MkdirAll(filepath.Dir(token), 0o700))
	for region, valid := range map[string]bool{"north": true, "no region": false} {
		must(0, os.WriteFile(token, fmt.Appendf(nil, `{"accessToken": "token", "expiresAt": "2999-01-01T00:00:00Z", "region": %q}`, region), 0o600))
		if err := f.list(); (err == nil) != valid {
			t.Errorf("region %q: %v", region, err)
		}
	}
}

func TestLineEndsDoNotMatter(t *testing.T) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		f, _ := withSource(t, func(w http.ResponseWriter, r *http.Request, _ int64) {
			if token := r.FormValue("WebIdentityToken"); token != "token" {
				t.Errorf("STS gets the token %q", token)
			}
			locals3.GrantRole(w, r, time.Hour)
		})
		useWebIdentity(t)
		writeFile("AWS_WEB_IDENTITY_TOKEN_FILE", "token "+end)
		writeFile("AWS_CONFIG_FILE", "[default]"+end+"region = north"+end)
		if f.unset("AWS_REGION"); must(f.config()).region != "north" {
			t.Errorf("the region is lost between %q", end)
		}
		must(0, f.list())
	}
}

func TestUnusedCertificatesCannotFail(t *testing.T) {
	f := newFixture(t)
	t.Setenv("AWS_CA_BUNDLE", filepath.Join(t.TempDir(), "absent"))
	must(0, f.list())
	f.requireWarning("no TLS server is trusted")
	t.Setenv("AWS_ENDPOINT_URL_S3", strings.Replace(f.URL, "http", "https", 1))
	requireError(t, f.list(), "absent: no such file")
}

func TestCommandStaysWithItsSource(t *testing.T) {
	const busy = 3
	f, calls := withSource(t, func(w http.ResponseWriter, r *http.Request, call int64) {
		if call == busy+1 {
			locals3.GrantRole(w, r, time.Hour)
		} else {
			refuseRole(w, http.StatusServiceUnavailable, "Busy")
		}
	})
	writeFile("AWS_CONFIG_FILE", "[default]\nrole_arn = "+role+"\naws_access_key_id = own\naws_secret_access_key = secret\n")
	chain := must(f.config()).credentials
	if v := must(chain.Retrieve()); v.AccessKeyID != locals3.AccessKey || len(chain.sources) != 1 {
		t.Errorf("after a short outage of STS, the key is %q, and %d sources are left", v.AccessKeyID, len(chain.sources))
	}
	f.requireWarning("")
	chain = must(f.config()).credentials
	for range 2 {
		if v := must(chain.Retrieve()); v.AccessKeyID != "own" || calls.Load() != busy+1+attempts {
			t.Errorf("without STS, the key is %q after %d calls", v.AccessKeyID, calls.Load())
		}
	}
	f.requireWarning(`using the keys of profile "default"`)
}

// It only reads the settings, and sends no request.
func TestContainerEndpointWithoutTLSMustBeLocal(t *testing.T) {
	f, _ := withSource(t, func(http.ResponseWriter, *http.Request, int64) { t.Error("the endpoint was asked") })
	t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
	t.Setenv(fullURI, strings.Replace(f.URL, "127.0.0.1", "0.0.0.0", 1)) // the same server, by an address that is not for loopback
	_, err := f.config()
	requireError(t, err, "neither an https URL nor on this host")
}

func TestLargeInputIsRefused(t *testing.T) {
	const endless = "/dev/zero"
	link := func(path string) {
		must(0, os.MkdirAll(filepath.Dir(path), 0o700))
		must(0, os.Symlink(endless, path))
	}
	for _, c := range []struct{ profile, variables, limit string }{
		{"", "AWS_CONFIG_FILE=" + endless, "4 MiB"},
		{"", "AWS_SHARED_CREDENTIALS_FILE=" + endless, "4 MiB"},
		{profileKeys + "ca_bundle = " + endless, "AWS_ENDPOINT_URL_S3=https://{host}", "4 MiB"},
		{"credential_process = yes", "", "4 MiB"},
		{"credential_process = head -c 5000000 " + endless, "", "4 MiB"},
		{"", "AWS_WEB_IDENTITY_TOKEN_FILE=" + endless, "4 MiB"},
		{"sso_session = work\nsso_account_id = 1\nsso_role_name = backup", "", "4 MiB"},
		{"login_session = me", "", "4 MiB"},
		{"", fullURI + "=http://{host}/keys AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + endless, "4 MiB"},
		{"", fullURI + "=http://{host}/keys", "16 MiB"},
		{"", "", "16 MiB"}, // from the instance
	} {
		t.Run(c.profile+c.variables, func(t *testing.T) {
			f, _ := withSource(t, func(w http.ResponseWriter, r *http.Request, _ int64) {
				if !strings.HasSuffix(r.URL.Path, "/keys") {
					must(io.WriteString(w, "keys"))
					return
				}
				for text, err := `{"Token": "`, error(nil); err == nil; text = strings.Repeat("a", 1<<16) {
					_, err = io.WriteString(w, text)
				}
			})
			link(must(ssocreds.StandardCachedTokenFilepath("work")))
			link(must(logincreds.StandardCachedTokenFilepath("me", "")))
			writeFile("AWS_CONFIG_FILE", "[default]\n"+c.profile)
			if c.profile == "" && !strings.Contains(c.variables, "AWS_SHARED") {
				t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
			}
			for _, variable := range strings.Fields(c.variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, strings.ReplaceAll(value, "{host}", f.Listener.Addr().String()))
			}
			requireError(t, f.list(), c.limit)
		})
	}
}

func TestHangingProcessIsEnded(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	must(process{t.Context(), nil, time.Minute}.output([]string{"mkfifo", fifo}))
	for _, limit := range []time.Duration{0, 10 * time.Millisecond} { // the first ends before the command starts
		_, err := process{t.Context(), [][]string{{"cat", fifo}}, limit}.Retrieve(context.Background())
		if failure := (&credentialError{processName, err}); failure.transient() || !strings.Contains(failure.Error(), "does not end") {
			t.Errorf("with %v, got %v", limit, failure)
		}
	}
}

func FuzzAWSFile(f *testing.F) {
	for _, c := range awscases.All() {
		if text := c.Config + c.Credentials; len(text) < 1000 {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		var p profile
		allocs.Check(t, len(text), allocs.Limit{PerByte: 1024, Fixed: 1 << 20}, func() {
			p = sharedFiles{config: awsFile(text), credentials: awsFile(text)}.profile(defaultProfile)
		})
		for key, v := range p.section {
			if len(v.whole) > len(text) || len(p.text(key)) > max(maxInput, len(text)) {
				t.Errorf("%q has grown to %d bytes", key, len(p.text(key)))
			}
		}
	})
}

// It only creates a client, and sends no request.
func TestSTSFollowsTheEndpointVariant(t *testing.T) {
	f := newFixture(t)
	f.unset("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL_STS")
	for _, enabled := range []bool{false, true} {
		writeFile("AWS_CONFIG_FILE", fmt.Sprintf("[default]\nuse_fips_endpoint = %[1]t\nuse_dualstack_endpoint = %[1]t\n", enabled))
		o := sts.NewFromConfig(must(sources{config: must(f.config())}.sts(""))).Options().EndpointOptions
		if (o.UseFIPSEndpoint == aws.FIPSEndpointStateEnabled) != enabled || (o.UseDualStackEndpoint == aws.DualStackEndpointStateEnabled) != enabled {
			t.Errorf("with %t, the client has %+v", enabled, o)
		}
	}
}
