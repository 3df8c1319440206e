//go:build release

package install

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

const zonedValues = minimalValues + ",sitesFromZones=true,security.enabled=false"

func TestChartRefusesWrongSites(t *testing.T) {
	testenv.Slow(t)
	need(t, "helm")
	for flag, want := range map[string]string{
		"--kube-version=1.32.0":                           "cannot tell a pod its zone",
		"--set=metaMembers=1":                             "lost with its zone",
		"--set=config.node.labels={rack=r1,site=a}":       "config.node.labels would give",
		`--set=podLabels.topology\.kubernetes\.io/zone=a`: "podLabels would give",
		"--set=extraEnv[0].name=PEGASUS_NODE_LABELS":      "would replace the site",
	} {
		_, err := try("helm", "template", "pegasus", chart, "--set", zonedValues, flag)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", flag, err, want)
		}
		// Earlier releases have no such value.
		run(t, "helm", "template", "pegasus", chart, "--set", minimalValues+",sitesFromZones=null", flag)
	}
}

// addMachines adds Kubernetes nodes named ZONE-N. A name without a hyphen has no zone.
//
// The API server copies a zone from its cache of nodes, which may lag behind the scheduler's. A pod that
// is bound meanwhile never gets its zone. A real machine is not ready that soon; these are cordoned
// until a dry run gets the zone.
func addMachines(t *testing.T, shell *script.Shell, names ...string) {
	t.Helper()
	var objects string
	var dryRuns []string
	for _, name := range names {
		labels := fmt.Sprintf(`"kubernetes.io/hostname": %q`, name)
		if zone, _, ok := strings.Cut(name, "-"); ok {
			labels += fmt.Sprintf(`, "topology.kubernetes.io/zone": %q`, zone)
			dryRuns = append(dryRuns, fmt.Sprintf(`kubectl run probe --namespace kube-system --image none --dry-run=server`+
				` --overrides '{"spec": {"nodeName": %q}}' -o jsonpath={.metadata.labels} # repeat until it prints topology.kubernetes.io/zone`, name))
		}
		objects += fmt.Sprintf(`{"apiVersion": "v1", "kind": "Node", "metadata": {"name": %q, "labels": {%s}},`+
			` "spec": {"unschedulable": true}, "status": {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "9"}}}`, name, labels)
	}
	sh(t, shell, "echo '"+objects+"' | kubectl create --validate=false -f -")
	sh(t, shell, dryRuns...)
	sh(t, shell, "kubectl uncordon "+strings.Join(names, " "))
}

//suite:soak
func TestChartTakesSitesFromZones(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	need(t, "kube-scheduler", "jq")
	image := buildImage(t)
	if !isolate(t) {
		return
	}
	dir := t.TempDir()
	shell, kubelet := newCluster(t, image, dir)
	startScheduler(t, shell, dir)
	kubelet.scheduled = true
	kubelet.start()

	// With two zones, one member of three or of five waits, although machines are free.
	addMachines(t, shell, "a-1", "a-2", "a-3", "b-1", "b-2", "b-3", "nowhere")
	sh(t, shell, "helm install pegasus "+chart+" --set '"+zonedValues+",replicas=4,config.node.labels={team=db}'",
		"helm install five "+chart+" --set "+zonedValues+",replicas=5,metaMembers=5,image="+brokenImage)
	wantZones := func(pods, zones string) {
		sh(t, shell, "kubectl get pods "+pods+` -o json | jq -r '[.items[] | .spec.nodeName[:1] // .status.conditions[0].reason] | sort | join("_")'`+
			" # repeat until it prints "+zones)
	}
	const three, five = "pegasus-1 pegasus-2 pegasus-3", "-l app.kubernetes.io/instance=five"
	wantZones(three, "Unschedulable_a_b")
	wantZones(five, "Unschedulable_a_a_b_b")
	addMachines(t, shell, "c-1")
	wantZones(three, "a_b_c")
	wantZones(five, "a_a_b_b_c")

	follow(t, shell, section(t, "docs/containers.md", "Survive the loss of a zone"))
	sh(t, shell, `kubectl get pods -l app.kubernetes.io/instance=pegasus -o json | jq -c '.items[] | {site: .spec.nodeName[:1], team: "db"}' >want`,
		"kubectl exec pegasus-1 -- pegasus node ls -o json | jq -c '.. | .labels? // empty' | diff want -",
		// This is the value in a pod to which Kubernetes has not copied the zone.
		"PEGASUS_NODE_LABELS=site=,team=db timeout 60 pegasus server --dev # prints NAME=VALUE and exits with 2")
}
