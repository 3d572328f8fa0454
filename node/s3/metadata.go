package s3

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
)

const (
	relativeURI = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	fullURI     = "AWS_CONTAINER_CREDENTIALS_FULL_URI"
)

// containerAddresses are those of the credential endpoints of ECS, which comes first, and of EKS.
var containerAddresses = []string{"169.254.170.2", "169.254.170.23", "fd00:ec2::23"}

// metadata returns the role of the container, or else of the instance.
func (s sources) metadata() source {
	if os.Getenv(relativeURI)+os.Getenv(fullURI) != "" {
		return s.named("EcsContainer")
	}
	return s.named("Ec2InstanceMetadata")
}

// named returns a credential_source. It refuses to contact a service that the user has not allowed.
func (s sources) named(name string) source {
	allowed := strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "false")
	switch {
	case name != "EcsContainer" && name != "Ec2InstanceMetadata":
		return source{err: inaccessible("set it to Ec2InstanceMetadata or EcsContainer", "the profile's credential_source %.40q provides no credentials", name)}
	case !allowed:
		return source{err: inaccessible("set both variables or AWS_PROFILE, or allow the role of an instance or container with AWS_EC2_METADATA_DISABLED=false",
			"found no complete S3 credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or in profile %q of AWS's config and credentials files", s.profile.name)}
	case name == "EcsContainer":
		return s.container()
	}
	return s.instance()
}

func (s sources) container() source {
	endpoint, relative, path := os.Getenv(fullURI), os.Getenv(relativeURI), tokenFile(os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"))
	if relative != "" {
		endpoint = "http://" + containerAddresses[0] + relative
	} else if u, err := url.Parse(endpoint); err != nil || u.Host == "" || u.Scheme != "https" && path == "" && !s.isLocal(u.Hostname()) { // with a token file, v0.4 asks any host
		return source{err: inaccessible("correct "+fullURI, "the container's credential endpoint is neither an https URL nor on this host")}
	}
	token := func() (string, error) {
		if path != "" {
			if text, err := path.GetIdentityToken(); relative == "" || !errors.Is(err, fs.ErrNotExist) {
				return string(text), err
			}
		}
		return os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN"), nil
	}
	client := containerClient{token, newBoundedClient(s.authorities, s.timing.stall), newBoundedClient(nil, s.timing.stall)}
	return source{name: "the container's credential endpoint", provider: endpointcreds.New(endpoint, func(o *endpointcreds.Options) {
		o.HTTPClient, o.Retryer = client, aws.NopRetryer{}
	})}
}

func (s sources) isLocal(host string) bool {
	addresses, err := net.DefaultResolver.LookupNetIP(s.ctx, "ip", host)
	return err == nil && !slices.ContainsFunc(addresses, func(a netip.Addr) bool {
		return !a.Unmap().IsLoopback() && !slices.Contains(containerAddresses, a.Unmap().String())
	})
}

// containerClient adds the token itself, because the SDK would drop the cause of an error. It trusts
// the configured authorities, as v0.4 does, and those of the system, as v0.5 does.
type containerClient struct {
	token              func() (string, error)
	configured, system boundedClient
}

func (c containerClient) Do(r *http.Request) (*http.Response, error) {
	token, err := c.token()
	if err != nil {
		return nil, err
	} else if token != "" {
		r.Header.Set("Authorization", token)
	}
	response, err := c.configured.Do(r)
	if untrusted(err) {
		return c.system.Do(r)
	}
	return response, err
}

func (s sources) instance() source {
	o := imds.Options{ClientEnableState: imds.ClientEnabled, Retryer: aws.NopRetryer{}, DisableDefaultTimeout: true,
		Endpoint:   cmp.Or(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), s.profile.word("ec2_metadata_service_endpoint")),
		HTTPClient: instanceClient{newBoundedClient(s.authorities, time.Second), newBoundedClient(s.authorities, s.timing.stall)}}
	if mode := cmp.Or(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"), s.profile.word("ec2_metadata_service_endpoint_mode")); o.EndpointMode.SetFromString(mode) != nil {
		warn(s.ctx, "set it to IPv4 or IPv6", "ec2_metadata_service_endpoint_mode is ignored, because it is %.40q", mode)
	}
	if disabled, _ := s.profile.flag(s.ctx, "AWS_EC2_METADATA_V1_DISABLED", "ec2_metadata_v1_disabled"); disabled {
		o.EnableFallback = aws.FalseTernary
	}
	return source{name: "the instance metadata service", provider: ec2rolecreds.New(func(p *ec2rolecreds.Options) { p.Client = imds.New(o) })}
}

// instanceClient waits only briefly for the service's token, which never reaches a container beyond
// the instance's hop limit. The SDK then goes on without it.
type instanceClient struct{ forToken, other boundedClient }

func (c instanceClient) Do(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPut {
		return c.other.Do(r)
	}
	const lifetime = "X-Aws-Ec2-Metadata-Token-Ttl-Seconds" // the SDK needs it in the answer, and v0.4 does not
	response, err := c.forToken.Do(r)
	if err == nil && response.Header.Get(lifetime) == "" {
		response.Header.Set(lifetime, r.Header.Get(lifetime))
	}
	return response, err
}
