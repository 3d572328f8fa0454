package s3

// The SDK's loader chooses one source of credentials, and a command fails if that source does. As the loader
// builds a provider, it calls the function that adjusts its options. So these functions learn which source it has
// chosen before any request is sent, and can refuse one that the user has not allowed. For example, with no keys
// and no profile the loader ends at the instance's role, and chain.instance refuses that unless
// AWS_EC2_METADATA_DISABLED is false.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/logincreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/tagma-db/tagma/internal/base/input"
)

const (
	refreshMargin = time.Minute // before credentials expire

	ssoName  = "the profile's SSO session"
	roleName = "the profile's role_arn"
)

// chain adjusts the providers that the SDK's loader builds.
type chain struct {
	config
	ctx    context.Context // of the command
	stall  time.Duration
	client *awshttp.BuildableClient
	origin *awsconfig.SharedConfig // the last profile of a chain of source_profile

	name    string // of the source, for errors
	assumes bool   // the source's credentials are used to assume a role
	refusal error  // the first reason not to use the source
}

// loadCredentials sends no request.
func loadCredentials(ctx context.Context, c config, t timing) (aws.CredentialsProvider, error) {
	if !c.env.Credentials.HasKeys() && os.Getenv("AWS_ACCESS_KEY_ID")+os.Getenv("AWS_SECRET_ACCESS_KEY") != "" {
		// Half a key must not select another account.
		return nil, inaccessible("set both variables, or neither", "found no complete S3 credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	} else if c.env.Credentials.HasKeys() && c.profile.RoleARN != "" {
		warn(ctx, "unset the variable to assume the role", "the profile's role_arn is not used, because AWS_ACCESS_KEY_ID takes precedence")
	}
	ch := &chain{config: c, ctx: ctx, stall: t.stall, origin: &c.profile}
	for ch.origin.Source != nil {
		ch.origin = ch.origin.Source
	}
	ch.client = awshttp.NewBuildableClient().WithTimeout(t.stall).WithTransportOptions(func(t *http.Transport) {
		if c.authorities != nil {
			t.TLSClientConfig.RootCAs = c.authorities.Clone() // the loader adds to it
		}
	})
	loaded, err := awsconfig.LoadDefaultConfig(ctx, ch.options)
	if errors.As(err, new(awsconfig.AssumeRoleTokenProviderNotSetError)) {
		return nil, inaccessible("put temporary keys in AWS's variables, for example with `aws configure export-credentials`",
			"the profile has mfa_serial, and Tagma cannot ask for a code")
	} else if err != nil {
		return nil, cmp.Or(ch.refusal, invalidSetting(err))
	}
	provider := ch.adjusted(loaded.Credentials)
	if ch.assumes {
		ch.name = strings.TrimPrefix(ch.name+" and "+roleName, " and ")
	}
	limit := 3 * t.stall
	if strings.Contains(ch.name, processName) {
		limit += processStalls * t.stall
	}
	return source{cmp.Or(ch.name, "the profile"), provider, limit}, ch.refusal
}

func (c *chain) options(o *awsconfig.LoadOptions) error {
	o.SharedConfigFiles, o.SharedCredentialsFiles = c.configFile.paths, c.credentialsFile.paths
	o.Region, o.HTTPClient = c.store.region, c.client
	o.Logger = logging.Nop{}                                   // it would print the answers of a source
	o.Retryer = func() aws.Retryer { return aws.NopRetryer{} } // timing.retry repeats the whole retrieval
	o.APIOptions = append(o.APIOptions, limitResponse)
	o.DefaultsModeOptions.Mode = aws.DefaultsModeLegacy // the mode "auto" asks the metadata service for the region
	if !c.allowsMetadata() {
		o.EC2IMDSClientEnableState = imds.ClientDisabled
	}
	if c.caBundle != "" {
		o.CustomCABundle = strings.NewReader(c.caBundle)
	}
	own := c.profile.Credentials.HasKeys() || c.profile.SSORoleName != "" || c.profile.CredentialProcess != ""
	if own && c.env.WebIdentityTokenFilePath != "" && !c.env.Credentials.HasKeys() {
		warn(c.ctx, "remove one of them", "AWS_WEB_IDENTITY_TOKEN_FILE is not used while profile %q provides credentials; AWS's tools would use it", c.profile.Profile)
		o.SharedConfigProfile = c.profile.Profile // the loader prefers a profile that its caller names
	}
	o.CredentialsCacheOptions = refreshEarly
	o.EC2RoleCredentialOptions, o.EndpointCredentialOptions = c.instance, c.container
	o.AssumeRoleCredentialOptions, o.WebIdentityRoleCredentialOptions, o.SSOProviderOptions = c.role, c.webIdentity, c.sso
	return nil
}

func refreshEarly(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = refreshMargin }

func (c *chain) refuse(err error) { c.refusal = cmp.Or(c.refusal, err) }

func (c *chain) allowsMetadata() bool { return c.env.EC2IMDSClientEnableState == imds.ClientEnabled }

func (c *chain) useMetadata(name string) {
	if c.name = name; !c.allowsMetadata() {
		c.refuse(inaccessible("set both variables or AWS_PROFILE, or allow the role of an instance or container with AWS_EC2_METADATA_DISABLED=false",
			"found no complete S3 credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or in profile %q of AWS's config and credentials files", c.profile.Profile))
	}
}

func (c *chain) instance(*ec2rolecreds.Options) { c.useMetadata("the instance metadata service") }

func (c *chain) container(o *endpointcreds.Options) {
	c.useMetadata("the container's credential endpoint")
	o.HTTPClient = c.client
	if path := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); path != "" {
		o.AuthorizationTokenProvider = tokenFile(path)
		if _, err := tokenFile(path).GetToken(); err != nil { // the provider would drop the cause
			c.refuse((&credentialError{c.name, err}).explain())
		}
	}
}

func (c *chain) sso(*ssocreds.Options) {
	c.name = ssoName
	c.checkCache(ssocreds.StandardCachedTokenFilepath(cmp.Or(c.origin.SSOSessionName, c.origin.SSOStartURL)))
}

// checkCache refuses a cached token that is unreadable or too large. The provider reports a missing one.
func (c *chain) checkCache(path string, err error) {
	if err == nil {
		_, err = readForSDK(path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.refuse((&credentialError{c.name, err}).explain())
	}
}

// role and webIdentity are each called twice, the first time without a client, so that the loader can check the options.
func (c *chain) role(o *stscreds.AssumeRoleOptions) {
	if client, built := o.Client.(*sts.Client); built {
		c.assumes, o.Client = true, sts.New(client.Options(), c.adjustSTS)
	}
}

func (c *chain) webIdentity(o *stscreds.WebIdentityRoleOptions) {
	client, built := o.Client.(*sts.Client)
	if !built {
		o.RoleARN = cmp.Or(o.RoleARN, "none") // only for that check: the STS of other stores may need no role
		return
	}
	c.name = "the web identity"
	if path, isFile := o.TokenRetriever.(stscreds.IdentityTokenFile); isFile {
		o.TokenRetriever = tokenFile(path)
	}
	o.Client = sts.New(client.Options(), c.adjustSTS, func(o *sts.Options) {
		if o.BaseEndpoint != nil { // the request is not signed, and the SDK refuses some regions of other stores
			o.Region = defaultRegion
		}
	})
}

// adjustSTS keeps another provider's keys and tokens from AWS. The loader gives STS only an endpoint of its own.
func (c *chain) adjustSTS(o *sts.Options) {
	o.Credentials = c.adjusted(o.Credentials)
	if o.BaseEndpoint = optional(c.configuredEndpoint(c.ctx, sts.ServiceID)); o.BaseEndpoint != nil {
		o.EndpointOptions = sts.EndpointResolverOptions{} // the SDK refuses FIPS and dual stack beside an endpoint
	} else if !c.store.isAWS() {
		c.refuse(inaccessible("set AWS_ENDPOINT_URL_STS", "a role or a web identity needs the STS endpoint of this store, which is not AWS"))
	}
}

// adjusted handles the providers whose options the loader does not expose.
func (c *chain) adjusted(p aws.CredentialsProvider) aws.CredentialsProvider {
	switch {
	case aws.IsCredentialsProvider(p, (*processcreds.Provider)(nil)):
		c.name = processName
		return aws.NewCredentialsCache(process{c.ctx, c.origin.CredentialProcess, processStalls * c.stall}, refreshEarly)
	case aws.IsCredentialsProvider(p, (*logincreds.Provider)(nil)):
		c.name = "the profile's login_session"
		c.checkCache(logincreds.StandardCachedTokenFilepath(c.origin.LoginSession, os.Getenv("AWS_LOGIN_CACHE_DIRECTORY")))
	}
	return p
}

// limitResponse bounds what the SDK reads from a source of credentials.
func limitResponse(stack *middleware.Stack) error {
	return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("LimitResponse", func(ctx context.Context,
		in middleware.DeserializeInput, next middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleDeserialize(ctx, in)
		if response, ok := out.RawResponse.(*smithyhttp.Response); ok && err == nil {
			response.Body = struct {
				io.Reader
				io.Closer
			}{input.Limit(response.Body, maxResponse), response.Body}
		}
		return out, metadata, err
	}), middleware.After)
}

// source bounds the wait for a provider, and turns its failure into a credentialError.
type source struct {
	name     string
	provider aws.CredentialsProvider
	limit    time.Duration
}

func (s source) Retrieve(ctx context.Context) (aws.Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	keys, err := s.provider.Retrieve(ctx)
	if err == nil && !keys.HasKeys() {
		err = errors.New("no keys")
	}
	if err != nil {
		return aws.Credentials{}, &credentialError{s.name, err}
	}
	return keys, nil
}
