// Package example embeds the configuration of a single-machine fleet: two directors and the agents
// of three regions, on loopback addresses. Run its pods with rhumb pod and generate its keys with
// rhumb keygen.
package example

import "embed"

// Files contains one NAME.yaml per daemon.
//
//go:embed *.yaml
var Files embed.FS
