//go:build linux

package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

// prometheus is the address of a Prometheus server.
type prometheus string

// scrapeJob discovers a cluster's agents and directors, and gives them the same labels as the chart's PodMonitors.
const scrapeJob = `
  - job_name: %s
    scheme: https
    honor_labels: true
    tls_config: {ca_file: %[2]s/admin.crt, server_name: rhumb-admin}
    authorization: {credentials_file: %[2]s/admin.token}
    kubernetes_sd_configs: [{role: pod, kubeconfig_file: %s}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: admin, action: keep}
      - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], target_label: job}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}`

// startPrometheus starts a server that scrapes the clusters and evaluates the rule files.
func startPrometheus(t *testing.T, port string, clusters []*cluster, rules ...string) prometheus {
	name, p := "prometheus-"+port, prometheus("127.0.0.1:"+port)
	config := fmt.Sprintf("global: {scrape_interval: 5s, evaluation_interval: 5s}\nrule_files: [%s]\nscrape_configs:", strings.Join(rules, ", "))
	for _, c := range clusters {
		config += fmt.Sprintf(scrapeJob, c.name, keys, c.path("kubeconfig"))
	}
	writeFile(t, name+".yaml", config)
	startDaemon(t, name, "prometheus", "--config.file="+name+".yaml", "--storage.tsdb.path="+name, "--web.listen-address="+string(p))
	return p
}

// sample is one element of a query's result.
type sample struct {
	Metric map[string]string
	Value  [2]any // the time, and the value as a string
}

func (s sample) value() string { return s.Value[1].(string) }

// get decodes the data of a response from the HTTP API.
func (p prometheus) get(ctx context.Context, path string, data any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+string(p)+"/api/v1/"+path, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body) // the status is the error
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return json.NewDecoder(resp.Body).Decode(&struct{ Data any }{data})
}

func (p prometheus) query(ctx context.Context, expr string) ([]sample, error) {
	var data struct{ Result []sample }
	err := p.get(ctx, "query?query="+url.QueryEscape(expr), &data)
	return data.Result, err
}

// await waits until a query returns data.
func (p prometheus) await(t *testing.T, timeout time.Duration, expr string) {
	t.Helper()
	await(t, timeout, func() error {
		samples, err := p.query(t.Context(), expr)
		if err == nil && len(samples) == 0 {
			err = fmt.Errorf("no data for %s", expr)
		}
		return err
	})
}

// firedSince returns the labels of the alerts that have been firing at any time since began.
func (p prometheus) firedSince(t *testing.T, began time.Time) (alerts []string) {
	t.Helper()
	samples, err := p.query(t.Context(), fmt.Sprintf(`max_over_time(ALERTS{alertstate="firing"}[%dms])`, time.Since(began).Milliseconds()))
	check(t, err)
	for _, s := range samples {
		alerts = append(alerts, fmt.Sprint(s.Metric))
	}
	return alerts
}

// checkRules fails the test unless rules are loaded and the last evaluation of each has succeeded. Without this check,
// a broken rule would look like a healthy fleet.
func (p prometheus) checkRules(t *testing.T) {
	t.Helper()
	var data struct {
		Groups []struct {
			Rules []struct{ Name, Health, LastError string }
		}
	}
	check(t, p.get(t.Context(), "rules", &data))
	if len(data.Groups) == 0 {
		t.Error("Prometheus has loaded no rules")
	}
	for _, group := range data.Groups {
		for _, rule := range group.Rules {
			if rule.Health != "ok" {
				t.Errorf("the health of the rule %s is %s: %s", rule.Name, rule.Health, rule.LastError)
			}
		}
	}
}

// dashboardQueries returns the queries of all dashboards, with their variables set to a region and to all models.
func dashboardQueries(t *testing.T, region string) (queries []string) {
	variables := strings.NewReplacer("$__rate_interval", "1m", "$region", region, "$model", ".*")
	names, err := filepath.Glob("deploy/dashboards/*.json")
	check(t, err)
	for _, name := range names {
		var dashboard struct {
			Panels []struct{ Targets []struct{ Expr string } }
		}
		text := readYAML(t, name, &dashboard)
		before := len(queries)
		for _, panel := range dashboard.Panels {
			for _, target := range panel.Targets {
				queries = append(queries, variables.Replace(target.Expr))
			}
		}
		if found, all := len(queries)-before, strings.Count(text, `"expr"`); found != all || all == 0 {
			t.Errorf("%s: found %d of %d queries in the panels", name, found, all)
		}
	}
	return queries
}

// readYAML decodes a YAML or JSON file into v and returns its text.
func readYAML(t *testing.T, name string, v any) string {
	t.Helper()
	data, err := os.ReadFile(name)
	check(t, err)
	check(t, yaml.Unmarshal(data, v))
	return string(data)
}

// startAdapter stands in for prometheus-adapter. It serves the external metrics API from p with the queries in
// deploy/prometheus-adapter.yaml.
func (c *cluster) startAdapter(t *testing.T, p prometheus) {
	var values struct {
		Rules struct {
			External []struct{ SeriesQuery, MetricsQuery string }
		}
	}
	readYAML(t, "deploy/prometheus-adapter.yaml", &values)
	templates, resources := map[string]string{}, []string{}
	for _, rule := range values.Rules.External {
		name, _, _ := strings.Cut(rule.SeriesQuery, "{")
		templates[name] = rule.MetricsQuery
		resources = append(resources, fmt.Sprintf(`{"name":%q,"namespaced":true,"kind":"ExternalMetricValueList","verbs":["get"]}`, name))
	}

	const version = "external.metrics.k8s.io/v1beta1"
	mux := http.NewServeMux()
	mux.HandleFunc("/apis/"+version, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind":"APIResourceList","apiVersion":"v1","groupVersion":%q,"resources":[%s]}`, version, strings.Join(resources, ","))
	})
	mux.HandleFunc("/apis/"+version+"/namespaces/{namespace}/{metric}", func(w http.ResponseWriter, r *http.Request) {
		items, err := externalMetric(r, p, templates[r.PathValue("metric")])
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind":"ExternalMetricValueList","apiVersion":%q,"items":[%s]}`, version, strings.Join(items, ","))
	})
	c.create(t, fmt.Sprintf(`{apiVersion: v1, kind: List, items: [
		{apiVersion: v1, kind: Service, metadata: {name: adapter}, spec: {ports: [{name: https, port: 443}]}},
		{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: adapter, labels: {kubernetes.io/service-name: adapter}},
			addressType: IPv4, endpoints: [{addresses: [%[1]s], conditions: {ready: true}}], ports: [{name: https, port: %[2]s}]},
		{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1beta1.external.metrics.k8s.io},
			spec: {group: external.metrics.k8s.io, version: v1beta1, groupPriorityMinimum: 100, versionPriority: 100,
				insecureSkipTLSVerify: true, service: {namespace: default, name: adapter}}}]}`, c.gateway, c.serveTLS(mux)))
}

// adapterQuery fills in a rule's metricsQuery.
func adapterQuery(template, series, namespace string, selector map[string]string) string {
	matchers := fmt.Sprintf("namespace=%q", namespace)
	for name, value := range selector {
		matchers += fmt.Sprintf(",%s=%q", name, value)
	}
	return strings.NewReplacer("<<.Series>>", series, "<<.LabelMatchers>>", matchers).Replace(template)
}

// externalMetric runs the adapter's query for a request of the HPA controller, and returns the values as JSON objects.
func externalMetric(r *http.Request, p prometheus, template string) (items []string, err error) {
	selector, err := labels.ConvertSelectorToLabelsMap(r.FormValue("labelSelector"))
	if err != nil {
		return nil, err
	}
	samples, err := p.query(r.Context(), adapterQuery(template, r.PathValue("metric"), r.PathValue("namespace"), selector))
	if err != nil {
		return nil, err
	}
	for _, s := range samples {
		value, err := resource.ParseQuantity(s.value())
		if err != nil {
			return nil, err
		}
		items = append(items, fmt.Sprintf(`{"metricName":%q,"value":"%dm"}`, r.PathValue("metric"), value.MilliValue()))
	}
	return items, nil
}
