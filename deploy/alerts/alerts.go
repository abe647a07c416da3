// Package alerts holds Rhumb's alerting rules for Prometheus.
package alerts

import "embed"

// Files are the rule files.
//
//go:embed *.yaml
var Files embed.FS
