package config

import (
	"net/url"

	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// Usage configures token counts and the file of request records.
type Usage struct {
	// JSON Lines file that gets a record of each request. Defaults to a file beside agent.state_file, or else in the state
	// directory. With off, which suits a read-only container, the totals start from zero with each run.
	File string `mapstructure:"file" file:"output"`
	// Size at which the file is rotated.
	MaxSize strict.Size `mapstructure:"max_size" default:"64MiB"`
	// Number of rotated files to keep; 0 keeps all.
	MaxFiles int `mapstructure:"max_files" default:"10"`
	// Asks engines for the token counts of streams whose clients did not, and removes them from the responses.
	AskEngine bool `mapstructure:"ask_engine" default:"true"`
}

// off is the value of agent.usage.file and director.state_file that keeps usage only in memory.
const off = "off"

// NeedsUsageFile reports whether the daemon has to choose the agent's usage file, because the operator has not.
func (c *Config) NeedsUsageFile() bool { return c.Agent.Usage.File == "" && !c.loaded.usageOff }

// NeedsTotalsDir is like [Config.NeedsUsageFile] for a director's totals.
func (c *Config) NeedsTotalsDir() bool { return c.Director.StateFile == "" && !c.loaded.stateOff }

// Tracing configures OpenTelemetry traces.
type Tracing struct {
	// URL of an OTLP/HTTP collector, like http://collector:4318. Empty disables tracing.
	Endpoint string `mapstructure:"endpoint"`
	// Fraction of requests to trace. A request with a traceparent header follows the decision in that header.
	Sample float64 `mapstructure:"sample" default:"1"`
}

// requestRecords checks the settings of the usage file and of traces.
func (c *checker) requestRecords(a *Agent) {
	if a.Usage.File == off {
		a.Usage.File, c.cfg.loaded.usageOff = "", true
	}
	c.outputFile("agent.usage.file", &a.Usage.File)
	between(c, "agent.usage.max_size", a.Usage.MaxSize, 64<<10, 1<<30)
	between(c, "agent.usage.max_files", a.Usage.MaxFiles, 0, 100_000)
	between(c, "agent.tracing.sample", a.Tracing.Sample, 0, 1)
	switch u, err := url.Parse(a.Tracing.Endpoint); {
	case a.Tracing.Endpoint == "":
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		c.fail("agent.tracing.endpoint", "is not an http or https URL", "write the collector's OTLP/HTTP address, like http://collector:4318")
	case u.User != nil || u.RawQuery != "":
		c.fail("agent.tracing.endpoint", "has credentials or a query, which are not sent", "pass credentials in the variable OTEL_EXPORTER_OTLP_HEADERS")
	}
}

// applyRecords puts the usage and tracing settings into an agent's options.
func (a *Agent) applyRecords(o *agent.Options) {
	o.Usage = agent.Usage{File: a.Usage.File, MaxSize: int64(a.Usage.MaxSize), MaxFiles: a.Usage.MaxFiles, AskEngine: a.Usage.AskEngine}
	o.Tracing = agent.Tracing(a.Tracing)
}
