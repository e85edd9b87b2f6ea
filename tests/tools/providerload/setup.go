package main

import (
	"encoding/json"
	"fmt"
	"strings"
)

const (
	bindings   = "/apis/apis.kcp.io/v1alpha2/apibindings"
	configMaps = "/api/v1/namespaces/default/configmaps"
	widgets    = "/apis/example.io/v1/namespaces/default/widgets"
	rbac       = "/apis/rbac.authorization.k8s.io/v1"
	bound      = `"phase":"Bound"`
)

var padding = strings.Repeat("x", 400)

// createExports creates the export "widgets", which has one resource, and the export "claims",
// which claims ConfigMaps. The user "provider" may only access their content.
func (s *server) createExports() {
	home := s.createWorkspaces("provider", 1)[0]
	s.providerCluster = strings.TrimPrefix(home, "/clusters/")
	s.admin.create(home+"/apis/apis.kcp.io/v1alpha1/apiresourceschemas", `{
		"apiVersion":"apis.kcp.io/v1alpha1","kind":"APIResourceSchema","metadata":{"name":"v1.widgets.example.io"},
		"spec":{"group":"example.io","scope":"Namespaced",
			"names":{"plural":"widgets","singular":"widget","kind":"Widget","listKind":"WidgetList"},
			"versions":[{"name":"v1","served":true,"storage":true,"schema":{"type":"object",
				"properties":{"spec":{"type":"object","additionalProperties":{"type":"string"}}}}}]}}`)
	for name, spec := range map[string]string{
		"widgets": `{"resources":[{"group":"example.io","name":"widgets","schema":"v1.widgets.example.io","storage":{"crd":{}}}]}`,
		"claims":  `{"permissionClaims":[{"resource":"configmaps","verbs":["*"]}]}`,
	} {
		path := home + "/apis/apis.kcp.io/v1alpha2/apiexports"
		s.admin.create(path, `{"apiVersion":"apis.kcp.io/v1alpha2","kind":"APIExport","metadata":{"name":"`+name+`"},"spec":`+spec+`}`)
		s.admin.await(path+"/"+name, `"identityHash"`)
	}
	s.admin.create(home+rbac+"/clusterroles", `{"metadata":{"name":"content"},"rules":[
		{"apiGroups":["apis.kcp.io"],"resources":["apiexports/content"],"verbs":["*"]},
		{"nonResourceURLs":["/"],"verbs":["access"]}]}`)
	s.grant(home, "content", "provider")
}

// createWorkspaces returns the "/clusters/<cluster>" paths of n new, ready workspaces.
func (s *server) createWorkspaces(prefix string, n int) []string {
	const path = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces"
	workspaces := make([]string, n)
	parallel(n, func(i int) {
		name := fmt.Sprint(prefix, i)
		s.admin.create(path, `{"apiVersion":"tenancy.kcp.io/v1alpha1","kind":"Workspace","metadata":{"name":"`+name+`"},
			"spec":{"type":{"name":"universal","path":"root"}}}`)
		var ready struct{ Spec struct{ Cluster string } }
		check(json.Unmarshal([]byte(s.admin.await(path+"/"+name, `"phase":"Ready"`)), &ready))
		workspaces[i] = "/clusters/" + ready.Spec.Cluster
	})
	return workspaces
}

func (s *server) grant(workspace, role, user string) {
	s.admin.create(workspace+rbac+"/clusterrolebindings", fmt.Sprintf(
		`{"metadata":{"name":%q},"roleRef":{"kind":"ClusterRole","name":%q},"subjects":[{"kind":"User","name":%[1]q}]}`, user, role))
}

func (s *server) bind(workspace, export string) {
	s.admin.create(workspace+bindings, binding(export))
	s.admin.await(workspace+bindings+"/"+export, bound)
}

func (s *server) setClaim(workspace, state string) {
	s.admin.must("PATCH", workspace+bindings+"/claims",
		`{"spec":{"permissionClaims":[{"resource":"configmaps","verbs":["*"],"selector":{"matchAll":true},"state":"`+state+`"}]}}`)
}

func (s *server) virtualWorkspace(export string) string {
	return "/services/apiexport/" + s.providerCluster + "/" + export
}

func binding(export string) string {
	return fmt.Sprintf(`{"apiVersion":"apis.kcp.io/v1alpha2","kind":"APIBinding","metadata":{"name":%q},
		"spec":{"reference":{"export":{"path":"root:provider0","name":%[1]q}}}}`, export)
}

func configMap(name, value string) string {
	return fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":%q},"data":{"value":%q}}`, name, value)
}
