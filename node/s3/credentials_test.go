package s3

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/tagma-db/tagma/internal/lab/locals3"
)

// withSource returns a fixture without keys, in which a function answers every request that is not for the bucket.
func withSource(t *testing.T, answer func(w http.ResponseWriter, r *http.Request, call int64)) (*fixture, *atomic.Int64) {
	f, calls := newFixture(t), new(atomic.Int64)
	f.unset("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if strings.HasPrefix(r.URL.Path, "/"+locals3.Bucket) {
			store.ServeHTTP(w, r)
		} else {
			answer(w, r, calls.Add(1))
		}
	})
	return f, calls
}

func useWebIdentity(t *testing.T) {
	t.Setenv("AWS_ROLE_ARN", role)
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(t.TempDir(), "token"))
	writeFile("AWS_WEB_IDENTITY_TOKEN_FILE", "token")
}

// refuseRole answers as STS does. Its message has a secret, which no error may repeat.
func refuseRole(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	must(fmt.Fprintf(w, "<ErrorResponse><Error><Code>%s</Code><Message>%s</Message></Error></ErrorResponse>", code, locals3.SecretKey))
}

func TestBusySTSIsRetried(t *testing.T) {
	f, calls := withSource(t, func(w http.ResponseWriter, r *http.Request, call int64) {
		switch call {
		case 1:
			refuseRole(w, http.StatusServiceUnavailable, "ServiceUnavailable")
		case 2:
			refuseRole(w, http.StatusBadRequest, "Throttling")
		case 3:
			refuseRole(w, http.StatusBadRequest, "IDPCommunicationError")
		case 4:
			panic(http.ErrAbortHandler)
		default:
			locals3.GrantRole(w, r, time.Hour)
		}
	})
	useWebIdentity(t)
	t.Setenv("AWS_ENDPOINT_URL_STS", " "+f.URL)
	if must(f.backUp(random(10))); calls.Load() != 5 {
		t.Errorf("STS was asked %d times, want 5", calls.Load())
	}
	f.unset("AWS_ROLE_ARN") // MinIO's STS needs none
	must(0, f.list())
}

func TestExpiringCredentialsAreRefreshed(t *testing.T) {
	f, calls := withSource(t, func(w http.ResponseWriter, r *http.Request, call int64) {
		locals3.GrantRole(w, r, refreshMargin/2+time.Duration(call-1)*time.Hour)
	})
	useWebIdentity(t)
	if must(f.backUp(random(10))); calls.Load() != 2 {
		t.Errorf("STS was asked %d times, want 2", calls.Load())
	}
}

func TestFailuresOfSTSAreNamed(t *testing.T) {
	for want, c := range map[string]struct {
		calls  int64
		answer func(http.ResponseWriter, *http.Request)
	}{
		`the web identity: STS answers "AccessDenied" (HTTP 403)`: {1, func(w http.ResponseWriter, _ *http.Request) { refuseRole(w, http.StatusForbidden, "AccessDenied") }},
		"(HTTP 503)":            {attempts, func(w http.ResponseWriter, _ *http.Request) { refuseRole(w, http.StatusServiceUnavailable, "Busy") }},
		"STS cannot be reached": {attempts, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }},
		"larger than 16 MiB": {1, func(w http.ResponseWriter, r *http.Request) {
			must(0, r.ParseForm())
			_, _ = io.WriteString(w, strings.Repeat(" ", maxResponse))
			locals3.GrantRole(w, r, time.Hour)
		}},
	} {
		f, calls := withSource(t, func(w http.ResponseWriter, r *http.Request, _ int64) { c.answer(w, r) })
		useWebIdentity(t)
		if requireError(t, f.list(), want); calls.Load() != c.calls {
			t.Errorf("%s: STS was asked %d times, want %d", want, calls.Load(), c.calls)
		}
		t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(t.TempDir(), "absent"))
		requireError(t, f.list(), "absent: no such file")
	}
}

func TestRoleOfAProfileIsAssumed(t *testing.T) {
	const keys = "aws_access_key_id = source\naws_secret_access_key = secret\n"
	for _, profile := range []string{keys, "source_profile = base\n[profile base]\n" + keys} {
		f, calls := withSource(t, func(w http.ResponseWriter, r *http.Request, _ int64) {
			if !locals3.IsSTS(r) || r.FormValue("RoleArn") != role || !strings.Contains(r.Header.Get("Authorization"), "Credential=source/") {
				t.Errorf("STS is asked for %v", r.Form)
			}
			locals3.GrantRole(w, r, time.Hour)
		})
		t.Setenv("AWS_ENDPOINT_URL_STS", " "+f.URL)
		writeFile("AWS_CONFIG_FILE", "[default]\nrole_arn = "+role+"\n"+profile)
		must(0, f.list()) // the store accepts only the role's key
		t.Setenv("AWS_ACCESS_KEY_ID", locals3.AccessKey)
		t.Setenv("AWS_SECRET_ACCESS_KEY", locals3.SecretKey)
		if must(0, f.list()); calls.Load() != 1 {
			t.Errorf("STS was asked %d times", calls.Load())
		}
		f.requireWarning("role_arn is not used")
	}
}

// stsOptions returns the settings of a client for STS, and sends no request.
func (f *fixture) stsOptions(o sts.Options) sts.Options {
	(&chain{config: must(f.config()), ctx: f.t.Context()}).adjustSTS(&o)
	return o
}

func TestSTSIsAtTheConfiguredEndpoint(t *testing.T) {
	f := newFixture(t)
	f.unset("AWS_ENDPOINT_URL_STS")
	writeFile("AWS_CONFIG_FILE", "[default]\nendpoint_url = http://127.0.0.1:1\n")
	for _, want := range []string{f.URL, "http://127.0.0.1:1"} {
		if got := f.stsOptions(sts.Options{}).BaseEndpoint; got == nil || *got != want {
			t.Errorf("STS is at %v, want %s", got, want)
		}
		f.unset("AWS_ENDPOINT_URL")
	}
	writeFile("AWS_CONFIG_FILE", "[default]\nendpoint_url = https://s3.eu-west-1.amazonaws.com\n")
	variant := sts.EndpointResolverOptions{UseFIPSEndpoint: aws.FIPSEndpointStateEnabled}
	if o := f.stsOptions(sts.Options{EndpointOptions: variant}); o.BaseEndpoint != nil || o.EndpointOptions.UseFIPSEndpoint != variant.UseFIPSEndpoint {
		t.Errorf("AWS's STS is at %v with %+v", o.BaseEndpoint, o.EndpointOptions)
	}
}

var keysAsJSON = fmt.Sprintf(`{"Version": 1, "Code": "Success", "AccessKeyId": %q, "SecretAccessKey": %q, "Expiration": "2999-01-01T00:00:00Z"}`, locals3.AccessKey, locals3.SecretKey)

func TestMetadataIsAskedOnlyOnRequest(t *testing.T) {
	for _, source := range []string{"instance", "container", "role", "role of a container", "role without a source"} {
		f, calls := withSource(t, func(w http.ResponseWriter, r *http.Request, _ int64) {
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
			if locals3.IsSTS(r) {
				locals3.GrantRole(w, r, time.Hour)
			} else if path.Base(r.URL.Path) == "keys" {
				must(io.WriteString(w, keysAsJSON))
			} else { // the token, or the list of roles
				must(io.WriteString(w, "keys"))
			}
		})
		profile := "[default]\ndefaults_mode = auto\n"
		switch source {
		case "container":
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f.URL+"/keys")
		case "role":
			profile += "role_arn = " + role + "\ncredential_source = Ec2InstanceMetadata\n"
		case "role of a container":
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f.URL+"/keys")
			profile += "role_arn = " + role + "\nsource_profile = b\n[profile b]\nrole_arn = " + role + "\ncredential_source = EcsContainer\n"
		case "role without a source":
			profile += "role_arn = " + role + "\n"
		}
		f.unset("AWS_REGION")
		writeFile("AWS_CONFIG_FILE", profile)
		for _, value := range []string{"", "true", "0"} {
			t.Setenv("AWS_EC2_METADATA_DISABLED", value)
			if requireError(t, f.list(), "AWS_EC2_METADATA_DISABLED=false"); calls.Load() > 0 {
				t.Errorf("%s: the service was asked with AWS_EC2_METADATA_DISABLED=%s", source, value)
			}
		}
		t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
		must(0, f.list())
	}
}

func TestKeysAskNoMetadataServiceForTheRegion(t *testing.T) {
	f, calls := withSource(t, func(http.ResponseWriter, *http.Request, int64) {})
	f.unset("AWS_REGION")
	writeFile("AWS_CONFIG_FILE", "[default]\ndefaults_mode = auto\n"+profileKeys)
	for _, value := range []string{"", "false"} {
		t.Setenv("AWS_EC2_METADATA_DISABLED", value)
		if must(0, f.list()); calls.Load() > 0 {
			t.Errorf("the service was asked with AWS_EC2_METADATA_DISABLED=%s", value)
		}
	}
}

func TestCredentialProcess(t *testing.T) {
	cat, output := must(exec.LookPath("cat")), filepath.Join(t.TempDir(), "output")
	fail := must(exec.LookPath("false"))
	for _, searched := range []string{os.Getenv("PATH"), t.TempDir()} { // the second has no shell
		f := newFixture(t)
		f.unset("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
		t.Setenv("PATH", searched)
		writeFile("AWS_CONFIG_FILE", "[default]\ncredential_process = "+cat+" "+output+"\n")
		must(0, os.WriteFile(output, []byte(keysAsJSON), 0o600))
		must(0, f.list())
		must(0, os.WriteFile(output, []byte(keysAsJSON[1:]), 0o600))
		requireError(t, f.list(), "credential_process: what it provides is invalid")
		writeFile("AWS_CONFIG_FILE", "[default]\ncredential_process = "+fail+"\n")
		requireError(t, f.list(), "exit status 1")
	}
}

func TestSSOSession(t *testing.T) {
	f, _ := withSource(t, func(w http.ResponseWriter, _ *http.Request, _ int64) {
		must(fmt.Fprintf(w, `{"roleCredentials": {"accessKeyId": %q, "secretAccessKey": %q, "expiration": %d}}`, locals3.AccessKey, locals3.SecretKey, time.Now().Add(time.Hour).UnixMilli()))
	})
	writeFile("AWS_CONFIG_FILE", "[default]\nsso_session = work\nsso_account_id = 1\nsso_role_name = backup\n[sso-session work]\nsso_region = us-east-1\nsso_start_url = "+f.URL+"\n")
	requireError(t, f.list(), "aws sso login")
	token := must(ssocreds.StandardCachedTokenFilepath("work"))
	must(0, os.MkdirAll(filepath.Dir(token), 0o700))
	must(0, os.WriteFile(token, []byte(`{"accessToken": "token", "expiresAt": "2999-01-01T00:00:00Z"}`), 0o600))
	must(0, f.list())
}
