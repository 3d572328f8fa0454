package s3

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/logincreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/signin"
	"github.com/aws/aws-sdk-go-v2/service/sso"
	"github.com/aws/aws-sdk-go-v2/service/ssooidc"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

const (
	ssoName  = "the profile's SSO session"
	roleName = "the profile's role_arn"
	maxRoles = 100 // in a chain of source_profile
)

// sources makes the sources of credentials that the settings name, from the providers of AWS's SDK.
// The SDK's own loader is not used, because it fails on any setting that it finds invalid, and
// reads files of any size.
type sources struct {
	config
	ctx    context.Context // of the command
	timing timing
}

func static(name string, keys aws.Credentials) source {
	return source{name: name, provider: awscredentials.StaticCredentialsProvider{Value: keys}}
}

// own returns a profile's keys, SSO session or credential_process.
func (s sources) own(p profile) source {
	switch {
	case p.hasKeys():
		return static(fmt.Sprintf("the keys of profile %q", p.name), aws.Credentials{AccessKeyID: p.text(keyID), SecretAccessKey: p.text(secretKey), SessionToken: p.text(sessionToken)})
	case p.word("sso_role_name") != "":
		return s.sso(p)
	case p.text("credential_process") != "":
		commands := commandLines(p.text("credential_process"), p.expand(p.word("credential_process")))
		return source{name: processName, provider: process{s.ctx, commands, processStalls * s.timing.stall}}
	}
	return source{}
}

// role returns the role_arn of a profile, or the profile's other credentials if it has none.
// users has the profiles whose source_profile leads to it.
func (s sources) role(p profile, users []string) source {
	arn, from := p.text("role_arn"), p.text("source_profile")
	if slices.Contains(users, p.name) { // a profile may be its own source
		arn, from = "", ""
	}
	var base source
	switch token := p.text("web_identity_token_file"); {
	case len(users) > maxRoles:
		return source{err: inaccessible("shorten the chain", "source_profile leads through more than %d profiles", maxRoles)}
	case p.hasKeys() && (from == "" || len(users) > 0):
		base = s.own(p)
	case from != "":
		base = s.role(s.files.profile(from), append(users, p.name))
	case p.word("credential_source") != "":
		base = s.named(p.word("credential_source"))
	case token != "":
		return s.webIdentity("the profile's web identity", token, p.text("role_arn"), p.text("role_session_name"))
	default:
		if base = s.login(p); base.absent() {
			base = s.own(p)
		}
	}
	if base.absent() && len(users) > 0 {
		return source{err: inaccessible("correct source_profile", "the source_profile %q does not exist, or has no credentials", p.name)}
	} else if base.absent() {
		base = s.metadata()
	}
	if arn == "" || base.err != nil {
		return base
	}
	return s.assume(p, base)
}

func (s sources) assume(p profile, base source) source {
	if p.text("mfa_serial") != "" {
		return source{err: inaccessible("put temporary keys in AWS's variables, for example with `aws configure export-credentials`", "the profile has mfa_serial, and Tagma cannot ask for a code")}
	}
	settings, err := s.sts(roleName)
	if err != nil {
		return source{err: err}
	}
	settings.Credentials = cached(base.provider)
	provider := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(settings), p.text("role_arn"), func(o *stscreds.AssumeRoleOptions) {
		o.RoleSessionName = p.text("role_session_name")
		if seconds, err := strconv.ParseInt(p.word("duration_seconds"), 0, 32); err == nil && seconds/60 > 15 { // the least that STS grants
			o.Duration = time.Duration(seconds) * time.Second
		}
		if id := p.text("external_id"); id != "" {
			o.ExternalID = &id
		}
	})
	if _, cannotFail := base.provider.(awscredentials.StaticCredentialsProvider); cannotFail {
		return source{name: roleName, provider: provider}
	}
	return source{name: strings.TrimSuffix(base.name, " and "+roleName) + " and " + roleName, provider: provider}
}

func (s sources) webIdentity(name, path, arn, session string) source {
	settings, err := s.sts(name)
	if err != nil {
		return source{err: err}
	} else if settings.BaseEndpoint != nil { // the request is not signed, and the SDK refuses some regions of other stores
		settings.Region = defaultRegion
	}
	return source{name: name, provider: stscreds.NewWebIdentityRoleProvider(sts.NewFromConfig(settings), arn, tokenFile(path),
		func(o *stscreds.WebIdentityRoleOptions) { o.RoleSessionName = session })}
}

// sts returns the settings of a client for the source of a name.
func (s sources) sts(name string) (aws.Config, error) {
	settings := s.service("sts", s.region)
	if wouldAskAWS := settings.BaseEndpoint == nil && !s.isAWS(); wouldAskAWS { // and send it another provider's token
		return settings, inaccessible("set AWS_ENDPOINT_URL_STS", "%s needs the STS endpoint of this store, which is not AWS", name)
	}
	return settings, nil
}

// tokenFile is the path of a token. Unlike the SDK's, it has a limit, and keeps the cause of an error.
type tokenFile string

func (path tokenFile) GetIdentityToken() ([]byte, error) {
	text, err := readInput(string(path))
	return bytes.TrimSpace(text), err
}

// cacheFile is a provider of the SDK that reads a cached token by itself, and without a limit.
type cacheFile struct {
	path     tokenFile
	provider func(token []byte) aws.CredentialsProvider // for a token within the limit
}

func (f cacheFile) Retrieve(ctx context.Context) (aws.Credentials, error) {
	token, err := f.path.GetIdentityToken()
	if err != nil {
		return aws.Credentials{}, err
	}
	return f.provider(token).Retrieve(ctx)
}

// UsesRefreshLifecycle has the SDK's cache keep valid credentials while their renewal fails.
func (cacheFile) UsesRefreshLifecycle() bool { return true }

func (s sources) sso(p profile) source {
	account, name, start := p.expand(p.word("sso_account_id")), p.text("sso_session"), p.text("sso_start_url")
	session := s.files.config.section("sso-session " + name)
	if session == nil {
		session = s.files.credentials.section("sso-session " + name)
	}
	if account == "" || name+start == "" {
		return source{err: inaccessible("run `aws configure sso`", "profile %q has sso_role_name, so it needs sso_account_id, and sso_session or sso_start_url", p.name)}
	}
	path, err := ssocreds.StandardCachedTokenFilepath(cmp.Or(name, start))
	if err != nil {
		return source{err: inaccessible("set HOME", "cannot find the token of %s: %v", ssoName, err)}
	}
	return source{name: ssoName, provider: cacheFile{tokenFile(path), func(text []byte) aws.CredentialsProvider {
		var token struct{ Region string }
		_ = json.Unmarshal(text, &token) // the provider reports an invalid one
		region := cmp.Or(session.word("sso_region"), p.word("sso_region"), token.Region)
		portal := s.service("sso", region)
		return ssocreds.New(sso.NewFromConfig(portal), account, p.expand(p.word("sso_role_name")), start, func(o *ssocreds.Options) {
			if o.CachedTokenFilepath = path; name != "" {
				o.SSOTokenProvider = ssocreds.NewSSOTokenProvider(ssooidc.NewFromConfig(s.service("sso_oidc", region)), path)
			}
		})
	}}}
}

// login returns a profile's login_session, unless it has keys or an SSO session.
func (s sources) login(p profile) source {
	const name = "the profile's login_session"
	if p.text("login_session") == "" || p.hasKeys() || p.word("sso_role_name") != "" {
		return source{}
	}
	path, err := logincreds.StandardCachedTokenFilepath(p.text("login_session"), os.Getenv("AWS_LOGIN_CACHE_DIRECTORY"))
	if err != nil {
		return source{err: inaccessible("set HOME", "cannot find the token of %s: %v", name, err)}
	}
	provider := logincreds.New(signin.NewFromConfig(s.service("signin", s.region)), path, func(o *logincreds.Options) {
		o.RestrictPermissions = !strings.EqualFold(os.Getenv("AWS_RESTRICT_FILE_PERMISSIONS"), string(aws.RestrictFilePermissionsUnrestricted))
	})
	return source{name: name, provider: cacheFile{tokenFile(path), func([]byte) aws.CredentialsProvider { return provider }}}
}
