package s3

// The settings may name several sources of credentials, and some of them may be stale. Released
// builds differ in which they take: v0.5 takes one, much as AWS's SDK does, while v0.4 ignores roles
// and tries the others in turn. So that the settings of both work, a command tries these in order:
//
//  1. the keys in variables, and then nothing else;
//  2. the profile's role, or its login_session;
//  3. the profile's own keys, SSO session or credential_process;
//  4. the web identity in variables, or else the metadata service if that is allowed.
//
// It warns of each source that fails, and stays with the first that provides credentials. For
// example, a profile with keys and a role_arn that STS refuses uses those keys, with a warning.

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const refreshMargin = time.Minute // before credentials expire

// source is a place that the settings name for credentials. The zero value is none.
type source struct {
	name     string // for errors
	provider aws.CredentialsProvider
	err      error // in place of a provider, if the settings already show that it cannot work
}

func (s source) absent() bool { return s.provider == nil && s.err == nil }

func cached(provider aws.CredentialsProvider) aws.CredentialsProvider {
	return aws.NewCredentialsCache(provider, func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = refreshMargin })
}

// chooseCredentials sends no request.
func (c config) chooseCredentials(ctx context.Context, t timing) (*credentialChain, error) {
	chain := &credentialChain{ctx: ctx, timing: t}
	listed := sources{c, ctx, t}.inOrder()
	first := slices.IndexFunc(listed, func(s source) bool { return s.err == nil })
	if first < 0 {
		return nil, listed[0].err
	}
	for _, s := range listed[:first] {
		warnOf(ctx, "using "+listed[first].name, s.err)
	}
	for _, s := range listed[first:] {
		if s.err == nil {
			chain.sources = append(chain.sources, source{name: s.name, provider: cached(s.provider)})
		}
	}
	return chain, nil
}

// inOrder returns at least one source.
func (s sources) inOrder() []source {
	p, missing := s.profile, source{err: s.missingProfile()}
	if keys := keysInVariables(); keys.HasKeys() {
		if p.text("role_arn") != "" {
			warn(s.ctx, "unset the variable to assume the role", "the profile's role_arn is not used, because AWS_ACCESS_KEY_ID takes precedence")
		}
		return present(missing, static("AWS_ACCESS_KEY_ID", keys))
	} else if os.Getenv("AWS_ACCESS_KEY_ID")+os.Getenv("AWS_SECRET_ACCESS_KEY") != "" { // half a key must not select another account
		return []source{{err: inaccessible("set both variables, or neither", "found no complete S3 credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")}}
	}
	token := os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE")
	var last source
	if token == "" {
		last = s.metadata()
	} else {
		last = s.webIdentity("the web identity", token, os.Getenv("AWS_ROLE_ARN"), os.Getenv("AWS_ROLE_SESSION_NAME"))
	}
	if s.files.unreadable != nil { // it may override anything in the config file
		return []source{{err: s.files.unreadable}, last}
	}
	preferred, own := s.login(p), s.own(p)
	if p.text("role_arn") != "" {
		preferred = s.role(p, nil)
	}
	switch {
	case own.absent() && token != "":
		return present(missing, last, s.inherited(p))
	case own.absent() && last.err != nil:
		return present(missing, preferred, s.inherited(p), incomplete(p), last)
	case own.absent():
		return present(missing, preferred, incomplete(p), last, s.inherited(p))
	case token == "":
	case p.text("role_arn") != "" && p.text("source_profile") != "" && preferred.err == nil: // the profile's role does not rest on its own credentials
		return []source{last, own}
	case own.err == nil:
		warn(s.ctx, "remove one of them", "AWS_WEB_IDENTITY_TOKEN_FILE is not used while profile %q provides credentials; AWS's tools would use it", p.name)
	}
	return present(preferred, own, last)
}

func keysInVariables() aws.Credentials {
	return aws.Credentials{AccessKeyID: cmp.Or(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_ACCESS_KEY")),
		SecretAccessKey: cmp.Or(os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SECRET_KEY")), SessionToken: os.Getenv("AWS_SESSION_TOKEN")}
}

func present(list ...source) []source { return slices.DeleteFunc(list, source.absent) }

// incomplete explains a profile that has only a part of a source.
func incomplete(p profile) source {
	const next = "complete the profile, or remove that setting"
	if p.text(keyID)+p.text(secretKey) != "" {
		return source{err: inaccessible(next, "profile %q has only one of %s and %s", p.name, keyID, secretKey)}
	}
	for _, key := range []string{"source_profile", "credential_source", "web_identity_token_file"} {
		if p.text(key) != "" && p.text("role_arn") == "" {
			return source{err: inaccessible(next, "profile %q has %s, but no role_arn", p.name, key)}
		}
	}
	return source{}
}

// inherited returns the own credentials of profile "a" for an existing profile "a.b", as v0.4 does.
func (s sources) inherited(p profile) source {
	for name := p.name; p.section != nil && strings.Contains(name, "."); {
		name = name[:strings.LastIndex(name, ".")]
		if own := s.own(s.files.profile(name)); !own.absent() {
			return own
		}
	}
	return source{}
}

// credentialChain gives the S3 client the credentials of its first source that works. It never
// falls back to anonymous requests. The client serializes the calls.
type credentialChain struct {
	timing
	ctx     context.Context // of the command
	sources []source        // at least one, in the order to try; only one after a success
}

// IsExpired always holds, because each provider has its cache.
func (c *credentialChain) IsExpired() bool { return true }

func (c *credentialChain) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(nil)
}

func (c *credentialChain) RetrieveWithCredContext(*credentials.CredContext) (v credentials.Value, err error) {
	for len(c.sources) > 1 {
		err = c.retry(c.ctx, func() (err error) { // an outage of a second must not change the account
			v, err = c.askFirst()
			return err
		})
		failure, failed := errors.AsType[*credentialError](err)
		if !failed || c.ctx.Err() != nil {
			return v, err
		}
		c.sources = c.sources[1:]
		warnOf(c.ctx, "using "+c.sources[0].name, failure.explain())
	}
	return c.askFirst() // the request that needs the credentials is retried
}

func (c *credentialChain) askFirst() (credentials.Value, error) {
	s, limit := c.sources[0], 3*c.stall
	if strings.Contains(s.name, processName) {
		limit += processStalls * c.stall
	}
	ctx, cancel := context.WithTimeout(c.ctx, limit)
	defer cancel()
	v, err := s.provider.Retrieve(ctx)
	if err == nil && !v.HasKeys() {
		err = errors.New("no keys")
	}
	if err != nil {
		return credentials.Value{}, &credentialError{s.name, err}
	}
	c.sources = c.sources[:1]
	return credentials.Value{AccessKeyID: v.AccessKeyID, SecretAccessKey: v.SecretAccessKey, SessionToken: v.SessionToken, SignerType: credentials.SignatureV4}, nil
}
