package node

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"net/netip"
	"os"
	"path"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/invopop/jsonschema"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

var updateOpenAPI = flag.Bool("update-openapi", false, "regenerate the OpenAPI document")

const openAPIFile = "../internal/dashboard/openapi.json"

// operation describes one route of the admin API.
type operation struct {
	pattern, id, summary string
	// request and response are values of the bodies' Go types. A response of type mediaType is not JSON.
	request, response any
	// params describe the query parameters as "name: description". The name ends in "!" if the parameter is required,
	// and in "*" if it may be repeated.
	params []string
	public bool
}

type mediaType string

// Parameters that several routes share.
const (
	onlyRegion = "region: Include only this region"
	onlyModel  = "model: Include only this model"
	onlyKey    = "key: Include only this key"
	listLimit  = "limit: The most rows to list, 1 to 500; by default 50"
)

// operations is the source of the OpenAPI document. TestOpenAPIMatchesHandlers checks it against a running director.
var operations = []operation{
	{pattern: "GET /healthz", id: "getHealth", summary: "Report whether the director can serve", response: mediaType("text/plain"), public: true},
	{pattern: "GET /readyz", id: "getReadiness", summary: "Report whether the director has an address to answer with and the fleet's changes, and is not cut off", response: mediaType("text/plain"), public: true},
	{pattern: "GET /metrics", id: "getMetrics", summary: "Get Prometheus metrics", response: mediaType("text/plain")},
	{pattern: "GET /debug/pprof/{id}", id: "getProfile", response: mediaType("application/octet-stream"),
		summary: "Get a Go runtime profile: profile (CPU), heap, allocs or goroutine. Requires the admin token",
		params:  []string{"seconds: The duration of a CPU profile, 1 to 300; by default 30"}},
	{pattern: "GET /api/v1/openapi.json", id: "getOpenAPI", summary: "Get this document", response: map[string]any{}, public: true},
	{pattern: "GET /api/v1/overview", id: "getOverview", summary: "Get regions, models, client flows and what needs attention", response: adminapi.Overview{}},
	{pattern: "GET /api/v1/stream", id: "streamOverview", response: mediaType("text/event-stream"),
		summary: "Receive an Overview every second, as a server-sent event named overview"},
	{pattern: "GET /api/v1/regions", id: "listRegions", summary: "List regions with their health and load", response: []adminapi.Region{}},
	{pattern: "GET /api/v1/models", id: "listModels", summary: "List each model's capacity and planned load", response: []adminapi.Service{}},
	{pattern: "GET /api/v1/names", id: "listNames", summary: "List models and adapters with their spellings and regions", response: []names.Summary{}},
	{pattern: "GET /api/v1/plan", id: "getPlan", summary: "Get the current plan", response: adminapi.Plan{}},
	{pattern: "GET /api/v1/warnings", id: "listWarnings", summary: "List problems that no region's state shows", response: []string{}},
	{pattern: "GET /api/v1/history", id: "getHistory", summary: "Get the last hour of a model in a region", response: adminapi.History{},
		params: []string{"region!: The region's name, or * for the sum of all", "model!: The model's name; in a sum also *"}},
	{pattern: "GET /api/v1/peaks", id: "getPeaks", summary: "Get each model's busiest minute and its pods' measured speed", response: peaks.Report{},
		params: []string{
			"since: An RFC 3339 time on the first day to include; by default all days",
			"without_key: Leave out this key's requests; may be repeated",
			"without_time: Leave out the period between two RFC 3339 times, as FROM/TO; may be repeated",
		}},
	{pattern: "GET /api/v1/events", id: "listEvents", summary: "List recent events, newest first", response: []adminapi.Event{},
		params: []string{"region: List only this region's events"}},
	{pattern: "GET /api/v1/whatif", id: "getWhatIf", summary: "Plan without a region", response: adminapi.WhatIf{},
		params: []string{"region!: The region to lose or drain"}},
	{pattern: "GET /api/v1/explain", id: "explain", summary: "Explain where a client is sent", response: adminapi.Explanation{}, params: []string{
		"client!: The client's IP address", "model: The model; by default that of the host", "host: The host's label in the zone; by default the zone apex",
		"at: Use the journaled plan of this RFC 3339 time", "resolver: If true, the address is a resolver that sends no client subnet",
	}},
	{pattern: "GET /api/v1/decisions/{id}", id: "replayDecision", summary: "Replay a journaled decision", response: adminapi.Explanation{}},
	{pattern: "GET /api/v1/answers", id: "listAnswers", summary: "List a host's routing for every cell", response: shadow.Answers{},
		params: []string{"host: The host's label in the zone; by default the zone apex"}},
	{pattern: "GET /api/v1/shadow", id: "getShadow", summary: "Get the latest comparison with an existing DNS service", response: shadow.Answers{}},
	{pattern: "GET /api/v1/clients", id: "getClients", summary: "Get request counts and measured RTTs of clients", response: adminapi.Clients{}},
	{pattern: "GET /api/v1/usage", id: "getUsage", summary: "Get requests and tokens per API key in all regions", response: usage.Report{}, params: []string{
		"since: The first day, in UTC, such as 2026-01-02; by default today", "until: The last day; by default today",
		"by: The columns to group by, any of month,day,team,key,user,model,region; by default key,model", "key: Count only this key", "model: Count only this model",
	}},
	{pattern: "GET /api/v1/usage/preview", id: "previewCorrection", summary: "Show what a correction of a price would change", response: totals.Preview{},
		params: []string{"correction: The correction in JSON, as rhumb prices set sends it"}},
	{pattern: "GET /api/v1/requests", id: "listRequests", summary: "List recent requests with their steps", response: usage.Requests{}, params: []string{
		"id: List only the records with this request ID or trace ID", "show: latest, slowest or errors; by default latest",
		"files: true to search the usage files if no agent has the ID in memory",
		"adapters: true to include the requests for the model's adapters",
		"since: List only the requests that have ended since this time (RFC 3339)",
		onlyRegion, onlyModel, onlyKey, listLimit,
	}},
	{pattern: "GET /api/v1/activity", id: "getActivity", summary: "Get latency percentiles and errors by cause", response: usage.Activity{},
		params: []string{"minutes: The period, 1 to 60; by default 15", onlyRegion, onlyModel}},
	{pattern: "GET /api/v1/limits", id: "listLimits", summary: "List the keys that are closest to their limits", response: usage.Limits{},
		params: []string{onlyKey, listLimit}},
	{pattern: "GET /api/v1/keys", id: "listKeys", summary: "List API keys with their settings and last use", response: keylist.List{}, params: []string{onlyKey}},
	{pattern: "GET /api/v1/verdicts", id: "listVerdicts", summary: "List pods with their verdicts", response: adminapi.Verdicts{},
		params: []string{onlyRegion, onlyModel}},
	{pattern: "GET /api/v1/backends", id: "listBackends", summary: "List engines and hosted providers, and the fields that clients send", response: backends.List{},
		params: []string{onlyRegion}},
	{pattern: "POST /api/v1/backends/probe", id: "probeBackend", summary: "Have an agent send a tiny request to a backend", request: backends.Probe{}, response: backends.Reply{}},
	{pattern: "GET /api/v1/preflight", id: "preflight", summary: "Predict the overloads that overrides would cause", response: adminapi.Preflight{},
		params: []string{"drain*: A region to drain", "weight*: A region and its weight in thousandths, such as us-east=500"}},
	{pattern: "GET /api/v1/zone", id: "listZoneFiles", summary: "List the names, routing policies and networks in this director's files", response: adminapi.ZoneFiles{}},
	{pattern: "GET /api/v1/zone/preview", id: "previewZone", summary: "Predict the effect of changes to names, routing policies and networks", response: adminapi.ZonePreview{},
		params: []string{"changes: A list of changes, as JSON in base64url without padding"}},
	{pattern: "GET /api/v1/overrides", id: "listOverrides", summary: "List active and superseded overrides", response: override.Standing{}},
	{pattern: "POST /api/v1/overrides", id: "submitOverride", summary: "Submit an override signed by an operator", request: adminapi.SignedOverride{}, response: override.Override{}},
	{pattern: "GET /api/v1/changes", id: "listChanges", summary: "List operators' current changes to API keys or model routes", response: operator.Changes{},
		params: []string{"kind!: key or route", "name: List only this key or route", "page: The value of next in the previous response"}},
	{pattern: "POST /api/v1/changes", id: "submitChanges", summary: "Submit changes signed by an operator", request: changeset.Batch{}, response: operator.Coverage{}},
	{pattern: "POST /api/v1/changes/restore", id: "restoreChanges", summary: "Merge a backup's changes, signed again by an operator", request: changeset.Batch{}, response: operator.Coverage{},
		params: []string{"last: true in the last request, after which the member no longer waits for the fleet's changes"}},
	{pattern: "GET /api/v1/coverage", id: "getCoverage", summary: "List the changes that each agent has applied", response: operator.Coverage{}},
	{pattern: "GET /api/v1/challenges", id: "listChallenges", summary: "List ACME challenge records", response: []adminapi.Challenge{}},
	{pattern: "POST /api/v1/challenges", id: "changeChallenge", summary: "Add or remove an ACME challenge record", request: adminapi.ChallengeChange{}, response: []adminapi.Challenge{}},
	{pattern: "GET /api/v1/members", id: "listMembers", summary: "List the fleet's members", response: []adminapi.Member{}},
	{pattern: "GET /api/v1/views", id: "listViews", summary: "List the members that each peer knows", response: []operator.View{}},
	{pattern: "GET /api/v1/distances", id: "listDistances", summary: "List measured RTTs between regions", response: []operator.Distance{}},
	{pattern: "GET /api/v1/gossip/keys", id: "listGossipKeys", summary: "List the gossip keys' IDs and distribution", response: []operator.Key{}},
	{pattern: "POST /api/v1/gossip/keys", id: "addGossipKey", summary: "Add a gossip key", request: operator.Change{}, response: operator.Key{}},
	{pattern: "POST /api/v1/gossip/keys/{id}/use", id: "useGossipKey", summary: "Make a gossip key the primary key", request: operator.Change{}, response: operator.Key{}},
	{pattern: "POST /api/v1/gossip/keys/{id}/remove", id: "removeGossipKey", summary: "Remove a gossip key", request: operator.Change{}, response: operator.Key{}},
	{pattern: "GET /api/v1/gossip/keyrings", id: "listGossipKeyrings", summary: "List each member's gossip keys and key file", response: []operator.Keyring{}},
	{pattern: "GET /api/v1/certificates", id: "listCertificates", summary: "List the certificate that each member signs with", response: []operator.Certificate{}},
	{pattern: "GET /api/v1/revoked", id: "getRevocations", summary: "Get the certificate revocation lists", response: operator.Revocation{}},
	{pattern: "POST /api/v1/revoked", id: "submitRevocations", summary: "Distribute a certificate revocation list", request: operator.Revocation{}, response: operator.Revoked{}},
	{pattern: "POST /api/v1/demo", id: "actOnDemo", summary: "Kill, drain or heal a region; served only by rhumb demo", request: adminapi.DemoAction{}, response: adminapi.DemoAction{}},
}

type object = map[string]any

// schemas derives JSON schemas from Go types and their comments, and collects the named ones.
type schemas struct {
	reflector jsonschema.Reflector
	named     jsonschema.Definitions
}

// releasedPrefixes has the prefixes of the schemas that a release has published under another name than their package's.
// Generated clients use those names.
var releasedPrefixes = map[string]string{"shadow": "Today", "diagnostics": "Trouble", "overload": "Pressure", "requirements": "Uses"}

func newSchemas(t *testing.T) *schemas {
	s := &schemas{named: jsonschema.Definitions{}, reflector: jsonschema.Reflector{
		Anonymous: true, AllowAdditionalProperties: true, // later versions add fields
		Namer: func(t reflect.Type) string {
			// Types from other packages than adminapi get a prefix, which keeps their names apart.
			if pkg := path.Base(t.PkgPath()); strings.Contains(t.PkgPath(), "rhumb") && pkg != "adminapi" && !strings.EqualFold(pkg, t.Name()) {
				return cmp.Or(releasedPrefixes[pkg], strings.ToUpper(pkg[:1])+pkg[1:]) + t.Name()
			}
			return t.Name()
		},
		Mapper: func(t reflect.Type) *jsonschema.Schema {
			switch t {
			case reflect.TypeFor[netip.Addr](), reflect.TypeFor[netip.Prefix]():
				return &jsonschema.Schema{Type: "string"}
			case reflect.TypeFor[usage.Duration](), reflect.TypeFor[usage.Money]():
				return &jsonschema.Schema{Type: "number"}
			case reflect.TypeFor[override.Stamp]():
				return &jsonschema.Schema{Type: "string", Format: "date-time"}
			case reflect.TypeFor[adminapi.Severity]():
				return &jsonschema.Schema{Type: "string", Enum: []any{adminapi.Critical, adminapi.Warning, adminapi.Info}}
			}
			return nil
		},
	}}
	for _, dir := range []string{"../adminapi", "../shadow", "../../gossip/operator", "../../gossip/changeset", "../../internal/access/override", "../../internal/billing/usage", "../../internal/status/backends", "../../internal/status/keylist", "../../internal/status/overload"} {
		if err := s.reflector.AddGoComments(reflect.TypeFor[Node]().PkgPath(), dir); err != nil {
			t.Fatal(err)
		}
	}
	for name, comment := range s.reflector.CommentMap {
		s.reflector.CommentMap[name] = strings.Join(strings.Fields(comment), " ")
	}
	return s
}

// content returns the OpenAPI content object for a body.
func (s *schemas) content(body any) object {
	if media, ok := body.(mediaType); ok {
		return object{string(media): object{"schema": object{"type": "string"}}}
	}
	schema := s.reflector.Reflect(body)
	for name, definition := range schema.Definitions {
		s.named[name] = definition
	}
	schema.Version, schema.Definitions = "", nil
	return object{"application/json": object{"schema": schema}}
}

func (op *operation) describe(s *schemas) object {
	out := object{"operationId": op.id, "summary": op.summary, "responses": object{
		"200": object{"description": "Success", "content": s.content(op.response)}, "default": object{"$ref": "#/components/responses/Error"},
	}}
	var params []object
	for _, name := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(op.pattern, -1) {
		params = append(params, object{"name": name[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for _, p := range op.params {
		name, description, _ := strings.Cut(p, ": ")
		schema := object{"type": "string"}
		if strings.HasSuffix(name, "*") {
			schema = object{"type": "array", "items": schema}
		}
		params = append(params, object{"name": strings.TrimRight(name, "!*"), "in": "query", "required": strings.HasSuffix(name, "!"), "description": description, "schema": schema})
	}
	if params != nil {
		out["parameters"] = params
	}
	if op.request != nil {
		out["requestBody"] = object{"required": true, "content": s.content(op.request)}
	}
	if op.public {
		out["security"] = []object{}
	}
	return out
}

// TestOpenAPIIsCurrent checks that the embedded document is the one that the Go types produce.
func TestOpenAPIIsCurrent(t *testing.T) {
	s, paths := newSchemas(t), map[string]object{}
	for _, op := range operations {
		method, route, _ := strings.Cut(op.pattern, " ")
		if paths[route] == nil {
			paths[route] = object{}
		}
		paths[route][strings.ToLower(method)] = op.describe(s)
	}
	failure := s.content(adminapi.Error{})
	failure["text/plain"] = object{"schema": object{"type": "string"}}
	want, err := json.MarshalIndent(object{
		"openapi": "3.1.0",
		"info": object{
			"title": "Rhumb director admin API", "version": "1",
			"description": "Times are RFC 3339. Capacity and load are slots (concurrent requests). Later versions add fields.",
		},
		"security": []object{{"token": []string{}}, {}},
		"paths":    paths,
		"components": object{
			"schemas": s.named,
			"responses": object{"Error": object{
				"description": "The reason for the failure. It is plain text if the request was rejected before it reached the route.", "content": failure,
			}},
			"securitySchemes": object{"token": object{
				"type": "http", "scheme": "bearer", "description": "Required if admin.token_file is set. GET also accepts the token in admin.read_token_file.",
			}},
		},
	}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	want = append(bytes.ReplaceAll(want, []byte("#/$defs/"), []byte("#/components/schemas/")), '\n')
	if *updateOpenAPI {
		err = os.WriteFile(openAPIFile, want, 0o644)
	}
	got, readErr := os.ReadFile(openAPIFile)
	if err := cmp.Or(err, readErr); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is out of date; run make docs", openAPIFile)
	}
}
