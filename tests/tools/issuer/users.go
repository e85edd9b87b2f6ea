package main

import (
	"context"

	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
)

const (
	clientID = "ferroplane"
	password = "demo"
)

// groups lists the users and their groups.
var groups = map[string][]string{
	"alice": {"developers"},
	"bob":   {"auditors"},
}

// directory looks up the users of one domain. A user's ID is the login name.
type directory struct{ domain string }

func (d directory) GetUserByID(id string) *storage.User {
	if _, found := groups[id]; !found {
		return nil
	}
	return &storage.User{
		ID: id, Username: id, Password: password, Email: id + "@" + d.domain, EmailVerified: true,
	}
}

func (d directory) GetUserByUsername(name string) *storage.User { return d.GetUserByID(name) }

func (directory) ExampleClientID() string { return storage.ServiceUserID }

// store extends the library's in-memory storage, so that ID tokens contain the claims that
// Kubernetes reads.
type store struct{ *storage.Storage }

func newStore(domain string) store {
	// A native client has no secret and must use PKCE. It may redirect to any port of localhost.
	clients := map[string]*storage.Client{clientID: storage.NativeClient(clientID, "http://localhost")}
	return store{storage.NewStorageWithClients(directory{domain}, clients)}
}

func (s store) GetClientByClientID(ctx context.Context, id string) (op.Client, error) {
	found, err := s.Storage.GetClientByClientID(ctx, id)
	if err != nil {
		return nil, err
	}
	return client{found}, nil
}

func (s store) SetUserinfoFromRequest(
	ctx context.Context, info *oidc.UserInfo, request op.IDTokenRequest, scopes []string,
) error {
	info.AppendClaims("groups", groups[request.GetSubject()])
	return s.Storage.SetUserinfoFromRequest(ctx, info, request, scopes)
}

type client struct{ op.Client }

// IDTokenUserinfoClaimsAssertion adds the email address to the ID token. By default, only the
// userinfo endpoint returns it.
func (client) IDTokenUserinfoClaimsAssertion() bool { return true }
