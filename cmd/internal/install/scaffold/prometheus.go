package scaffold

import (
	"io/fs"
	"net"
	"path"

	"github.com/rhumb-lb/rhumb/deploy/alerts"
)

// PrometheusDir is the directory with all that Prometheus needs to scrape a fleet of machines.
const PrometheusDir = "prometheus"

// ReadTokenFile holds the token with which Prometheus reads every machine's metrics.
const ReadTokenFile = "read.token"

// MetricsPort returns the port of the daemon's admin.metrics_listen.
func (m member) MetricsPort() string {
	if m.Region != nil {
		return "9089"
	}
	return "9088"
}

// scrapeJob lists the daemons of one kind. All their certificates have the ServerName.
type scrapeJob struct {
	ServerName string
	Targets    []string
}

// ScrapeJobs returns a job for each kind of daemon.
func (m member) ScrapeJobs() map[string]*scrapeJob {
	jobs := map[string]*scrapeJob{"agent": {ServerName: m.Zone}, "director": {ServerName: "route." + m.Zone}}
	for _, machine := range m.Machines() {
		for _, d := range m.daemons(machine) {
			job := jobs[d.Daemon]
			job.Targets = append(job.Targets, net.JoinHostPort(machine.Host(), d.MetricsPort()))
		}
	}
	return jobs
}

func (r *renderer) addPrometheus(s *Spec, hasCA bool) {
	m := member{Spec: s, HasCA: hasCA && s.ACME == ""}
	r.add(PrometheusDir+"/prometheus.yml", m)
	r.addAs(PrometheusDir+"/.gitignore", "prometheus.gitignore", nil)
	r.copyKeys(PrometheusDir, ReadTokenFile)
	if m.HasCA {
		r.copyKeys(PrometheusDir, tlsCA+".crt")
	}
	names, _ := fs.Glob(alerts.Files, "*") // embedded files can always be read
	for _, name := range names {
		r.files[path.Join(PrometheusDir, "alerts", name)], _ = alerts.Files.ReadFile(name)
	}
}
