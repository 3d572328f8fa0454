package frontend

import (
	"slices"

	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/advice"
)

// DynamoDBOptions say where and for whom a gateway serves DynamoDB's API.
type DynamoDBOptions struct {
	Listen string // comma-separated addresses; empty if the API is not served
	gateway.DynamoDBOptions
}

// endpoints reads the addresses, which no site may have too.
func (o *DynamoDBOptions) endpoints(taken sites) ([]endpoint, error) {
	if o.Listen == "" {
		return nil, nil
	}
	all, err := parseEndpoints("--dynamodb-listen", o.Listen)
	for _, e := range all {
		for _, s := range taken {
			if slices.ContainsFunc(s.endpoints, e.collides) {
				return nil, advice.Usage("give each API an address of its own, or add --listen none", "--dynamodb-listen %s: etcd's API already has that address", e.address)
			}
		}
	}
	return all, err
}

// bindDynamoDB opens the addresses of DynamoDB's API, which shares the limits of g.
func (s *Server) bindDynamoDB(o *Options, g *gateway.Gateway, endpoints []endpoint) (err error) {
	settings := o.DynamoDB.DynamoDBOptions
	settings.StaleReads = o.StaleReads
	if s.dynamoDB, err = g.NewDynamoDB(settings); err != nil {
		return advice.Usage("give another --dynamodb-keyspace", "%v", err)
	}
	s.dynamoDBListeners, err = listenAll("--dynamodb-listen", endpoints, o.hasCertificate())
	return err
}

// DynamoDBAddresses lists where DynamoDB's clients connect, separated by commas. It is empty if that API is not served.
func (s *Server) DynamoDBAddresses() string { return s.dynamoDBListeners.String() }

// DynamoDBURL is the endpoint for DynamoDB's clients on this host, or empty if that API is not served.
func (s *Server) DynamoDBURL() string {
	if s.dynamoDB == nil {
		return ""
	}
	return s.dynamoDBListeners.advertised("localhost")
}
