package s3

// The settings may name several sources of credentials, and some of them may be stale. Released
// builds differ in which they take: v0.5 takes one, much as AWS's SDK does, while v0.4 ignores roles
// and tries the others in turn. So that the settings of both work, and no third account is used, a command
// takes the keys in variables and nothing else, or tries these in order:
//
//  1. the preferred source, which is that of v0.5, such as the profile's role;
//  2. the fallbacks, which are those of v0.4: the profile's own keys, SSO session or credential_process,
//     and then the web identity in variables, or else the metadata service if that is allowed.
//
// It warns of each source that fails, and stays with the first that provides credentials. For
// example, a profile with keys and a role_arn that STS refuses uses those keys, with a warning.

import (
	"cmp"
	"context"
	"errors"
	"maps"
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

// selection says which of a profile's sources a command may use.
type selection int

const (
	allSources selection = iota
	onlyPreferred
	onlyFallbacks
)

// chooseCredentials sends no request.
func (c config) chooseCredentials(ctx context.Context, which selection, t timing) (*credentialChain, error) {
	chain := &credentialChain{ctx: ctx, timing: t}
	listed := sources{c, ctx, t}.inOrder(which)
	first := slices.IndexFunc(listed, func(s source) bool { return s.err == nil })
	if first < 0 {
		return nil, listed[0].err
	}
	for _, s := range listed[:first] {
		warnOf(ctx, "using "+listed[first].name, s.err)
	}
	for _, s := range listed[first:] {
		if s.err == nil && !slices.ContainsFunc(chain.sources, func(earlier source) bool { return earlier.name == s.name }) {
			chain.sources = append(chain.sources, source{name: s.name, provider: cached(s.provider)})
		}
	}
	return chain, nil
}

// inOrder returns at least one source.
func (s sources) inOrder(which selection) []source {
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
	preferred, own := source{err: s.files.unreadable}, source{}
	if s.files.unreadable == nil { // or else it might override anything in the config file
		preferred, own = s.preferred(last, token != ""), s.own(s.withInherited(p))
	}
	switch which {
	case onlyPreferred:
		return present(preferred, last)[:1]
	case onlyFallbacks:
		return present(own, last)
	}
	return present(preferred, own, last)
}

// preferred returns the source that v0.5 takes, if any. last is the web identity in variables, or the metadata service.
func (s sources) preferred(last source, isWebIdentity bool) source {
	p := s.profile
	assumed, own := s.login(p), s.own(p)
	if p.text("role_arn") != "" {
		assumed = s.role(p, nil)
	}
	restsOnAnother := p.text("role_arn") != "" && p.text("source_profile") != "" && assumed.err == nil
	switch err := s.missingProfile(); {
	case err != nil:
		return source{err: err}
	case isWebIdentity && (own.absent() || restsOnAnother):
		return last
	case isWebIdentity && own.err == nil:
		warn(s.ctx, "remove one of them", "AWS_WEB_IDENTITY_TOKEN_FILE is not used while profile %q provides credentials; AWS's tools would use it", p.name)
	}
	if named := present(assumed, own, incomplete(p)); len(named) > 0 {
		return named[0]
	} else if last.err == nil {
		return last
	}
	return source{}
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

// withInherited gives an existing profile "a.b" the settings of profile "a" that it lacks, as v0.4 does.
func (s sources) withInherited(p profile) profile {
	for name := p.name; p.section != nil && strings.Contains(name, "."); {
		name = name[:strings.LastIndex(name, ".")]
		if merged := s.files.profile(name).section; merged != nil {
			maps.Copy(merged, p.section)
			p.section = merged
		}
	}
	return p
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
		v, err = c.insist()
		failure, failed := errors.AsType[*credentialError](err)
		if !failed || c.ctx.Err() != nil {
			return v, err
		}
		c.sources = c.sources[1:]
		warnOf(c.ctx, "using "+c.sources[0].name, failure.explain())
	}
	return c.askFirst() // the request that needs the credentials is retried
}

// insist retries the first source, because an outage of a second must not change the account.
func (c *credentialChain) insist() (v credentials.Value, err error) {
	err = c.retry(c.ctx, func() (err error) {
		v, err = c.askFirst()
		return err
	})
	return v, err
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
