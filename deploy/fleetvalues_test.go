package deploy

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// The tests in this file check the values region, regions and directors.

// changed returns the objects, besides hooks, that differ between two releases.
func changed(before, after documents) (ids []string) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for id, d := range all {
		if !d.isHook() && before[id].text != after[id].text {
			ids = append(ids, id)
		}
	}
	return slices.Sorted(slices.Values(ids))
}

func TestACommitChangesOnlyWhatItMust(t *testing.T) {
	before := renderAll(t, inFleet("us-east")...)
	for set, want := range map[string]string{
		"regions.us-east.draining=true":                                   "ConfigMap/rhumb-agent",
		"regions.eu-west.draining=true":                                   "",
		"regions.south.location=aws/sa-east-1,regions.south.host=sa.test": "",
		"regions.ap-northeast=null":                                       "",
		"policy.teams[0].name=lab":                                        "ConfigMap/rhumb-policy",
		"service=models/other":                                            "ConfigMap/rhumb-agent",
		"regions.us-east.geographies={us}":                                "Certificate/rhumb-region",
		"directors.ns2=null,directors.ns3.region=eu-west,directors.ns3.address=192.0.2.3": "ConfigMap/rhumb-agent ConfigMap/rhumb-ns1",
	} {
		if got := strings.Join(changed(before, renderAll(t, inFleet("us-east", "--set", set)...)), " "); got != want {
			t.Errorf("--set %s changes %q, want %q", set, got, want)
		}
	}
}

func TestEachClusterFindsItselfInTheFleet(t *testing.T) {
	const published = "external-dns.alpha.kubernetes.io/hostname: "
	for _, c := range []struct{ region, set, id, want string }{
		{"us-east", "", "Service/triton-inference-lb", `loadBalancerIP: "192.0.2.10"`},
		{"us-east", "", "Service/rhumb-ns1-public", `loadBalancerIP: "192.0.2.1"`},
		{"us-east", "director.service.separate=false", "Service/rhumb-ns1", `loadBalancerIP: "192.0.2.1"`},
		{"us-east", "directors.ns1.address=2001:db8::1", "ConfigMap/rhumb-ns1", "advertise: '[2001:db8::1]:7946' bind: '[::]:7946'"},
		{"us-east", "regions.us-east.draining=true", "ConfigMap/rhumb-agent", "draining: true"},
		{"us-east", "certManager.acme.email=a@example.com", "Issuer/rhumb", `nameserver: "192.0.2.1:53"`},
		{"us-east", "certManager.issuerRef.name=public", "Certificate/rhumb", `issuerRef: {"name":"public"}`},
		{"eu-west", "", "Service/rhumb-ns2-public", published + "ns2.lb.example.com"},
		{"eu-west", "", "ConfigMap/rhumb-ns2", "advertise: ns2.lb.example.com:7946"},
		{"eu-west", "", "ConfigMap/rhumb-ns2", "ns: - addresses: - 192.0.2.1 name: ns1 - name: ns2.lb.example.com"},
		{"ap-northeast", "", "Service/triton-inference-lb", published + "ap-northeast.lb.example.com"},
		{"ap-northeast", "", "ConfigMap/rhumb-agent", "links: - 192.0.2.1:7946 - ns2.lb.example.com:7946"},
		{"", "agent.enabled=false,director.enabled=true,director.name=ns3,directors.ns3.address=192.0.2.3", "ConfigMap/rhumb-ns3", "advertise: 192.0.2.3:7946"},
	} {
		text := renderAll(t, inFleet(c.region, "--set", c.set)...)[c.id].text
		if !strings.Contains(strings.Join(strings.Fields(text), " "), c.want) {
			t.Errorf("in %s with %q, %s lacks %q:\n%s", c.region, c.set, c.id, c.want, text)
		}
	}
	if pods := renderAll(t, inFleet("ap-northeast")...).pods(t); len(pods) != 2 {
		t.Errorf("a region without a director has the pods of %v", slices.Collect(maps.Keys(pods)))
	}
	if out, err := helmTemplate(t, inFleet("us-east", "-f", "chart/examples/eks.yaml")...); err != nil || strings.Contains(out, "loadBalancerIP") {
		t.Errorf("an empty ip does not win over the address (error: %v)", err)
	}
}

func TestChartRejectsAnInconsistentFleet(t *testing.T) {
	for set, want := range map[string]string{
		"region=":                                                "ap-northeast, eu-west, us-east",
		"region=us-west":                                         `region is "us-west"`,
		"policy.keys[0].regions[0]=eu-wset":                      `"regions" in policy has eu-wset`,
		"policy.zone.names[0].only[0]=eu-wset":                   `"only" in policy has eu-wset`,
		"zone=":                                                  "all of zone, regions and directors",
		"regions.eu-west=null":                                   "directors.ns2.region is eu-west, which is not in regions",
		"regions.eu-west.host=eu.test":                           "exactly one of regions.eu-west.address and regions.eu-west.host",
		"regions.us-east.drainig=true":                           "drainig",
		"directors.ns2.region=us-east":                           "both in us-east",
		"agent.config.agent.region=west":                         "remove one of them",
		"secrets.keys.data.pepper=x":                             "replace secrets.keys",
		"policy.teams[0].name=lab,agent.config.policy_file=/own": "policy would have no effect",
		"region=eu-west,certManager.fleetIssuerRef=null,certManager.enabled=false": "geographies are part of a region's certificate",
	} {
		if out, err := helmTemplate(t, inFleet("us-east", "--set", set)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("--set %s: error %v, want one with %q: %.300s", set, err, want, out)
		}
	}
}

// beforeGrowth returns helm's arguments for the cluster us-east of the fleet in testdata, before it had a zone.
func beforeGrowth() []string {
	return oneCluster("service=models/vllm,region=us-east,certManager.fleetIssuerRef.kind=ClusterIssuer,certManager.fleetIssuerRef.name=rhumb")
}

func TestOneClusterKeepsItsIdentityWhenItGainsAZone(t *testing.T) {
	before, after := renderAll(t, beforeGrowth()...), renderAll(t, inFleet("us-east")...)
	for _, id := range []string{"Deployment/rhumb-agent", "StatefulSet/ns1"} {
		for _, v := range before.pods(t)[id].Spec.Volumes {
			isKept := slices.ContainsFunc(after.pods(t)[id].Spec.Volumes, func(kept corev1.Volume) bool { return reflect.DeepEqual(kept, v) })
			// A new agent could not start with the certificate that lacks its new endpoint.
			if mustChange := id == "Deployment/rhumb-agent" && v.Name == "fleet"; isKept == mustChange {
				t.Errorf("%s keeps the volume %s: %v", id, v.Name, isKept)
			}
		}
	}
	// The old agents reach the director through this Service until they exit.
	for _, id := range []string{"Service/rhumb-ns1", "Certificate/rhumb-ns1", "Certificate/rhumb-admin"} {
		if before[id].text == "" || strings.TrimSpace(before[id].text) != strings.TrimSpace(after[id].text) {
			t.Errorf("%s changes from:\n%s\nto:\n%s", id, before[id].text, after[id].text)
		}
	}
	if _, found := before["Job/rhumb-keygen"]; found || !strings.Contains(before["Certificate/rhumb-region-alone"].text, "rhumb://region/us-east\n") {
		t.Error("the cluster does not start as the region us-east of the issuer's fleet")
	}
}

// Clients in the cluster use one URL, which leads to a plain port of both the old and the new agents while a cluster grows.
func TestClusterIPServiceIsAlwaysPlain(t *testing.T) {
	for _, args := range [][]string{beforeGrowth(), inFleet("us-east"), newFleet(t).values("us-east")} {
		r := renderRelease(t, "", append(args, "--set", "service=vllm")...)
		port := get[*corev1.Service](r.fixture)["triton-inference"].Spec.Ports[0]
		all, _ := r.daemons() // TestChart reports problems
		want := listener{":" + port.TargetPort.String(), corev1.ProtocolTCP, false}
		if port.Port != 8000 || !slices.ContainsFunc(all, func(d daemon) bool { return d.Agent != nil && slices.Contains(d.listeners(), want) }) {
			t.Errorf("%v: the port %v is not plain", args, port)
		}
	}
}
