//go:build release

package install

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

const (
	chart         = "deploy/helm/pegasus"
	minimalValues = "image=pegasus:1,cluster.name=paris,cluster.id=1,security.secretName=tls"
)

func TestChartRefusesMistakes(t *testing.T) {
	testenv.Slow(t)
	need(t, "helm")
	run(t, "helm", "lint", "--strict", chart, "--set", minimalValues)
	for values, want := range map[string]string{
		"image=":                     "image is not set",
		"cluster.id=0":               "cluster.id are required",
		"cluster.id=128":             "/cluster/id",
		"cluster.name=Paris":         "/cluster/name",
		"security.secretName=":       "or set security.enabled=false",
		"replicas=2":                 "is below metaMembers",
		"metaMembers=2":              "/metaMembers",
		"replicaCount=5":             "replicaCount",
		"persistence.size=100":       "/persistence/size",
		"config.cluster.id=2":        "config.cluster.id is set by the chart",
		"podAnnotations.scrape=true": "/podAnnotations/scrape",
		"config.log=debug":           "/config/log",
	} {
		_, err := try("helm", "template", "pegasus", chart, "--set", minimalValues+","+values)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--set %s: got %v, want %q", values, err, want)
		}
	}
	if _, err := try("helm", "template", "my.db", chart, "--set", minimalValues); err == nil {
		t.Error("a release name that cannot name a Service passes")
	}
}

func TestChartRendersValidConfigurations(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	need(t, "helm")
	pegasus := buildImage(t).files + "/usr/bin/pegasus"
	for values, nodes := range map[string]int{
		"replicas=1,metaMembers=1,security.enabled=false":                      1,
		"replicas=7,metaMembers=5,config.limits.write_request_bytes=2097152":   7,
		"antiAffinity=preferred,safeToStopSeconds=0,config.tls.required=false": 3,
	} {
		var config struct{ Data map[string]string }
		rendered := run(t, "helm", "template", "pegasus", chart, "--set", minimalValues+","+values, "--show-only", "templates/configmap.yaml")
		must(t, yaml.Unmarshal([]byte(rendered), &config))
		if len(config.Data) != nodes {
			t.Errorf("--set %s: %d files, want %d", values, len(config.Data), nodes)
		}
		dir := t.TempDir()
		for name, text := range config.Data {
			must(t, write(dir+"/"+name, text, 0o644))
			run(t, "env", "PEGASUS_ADVERTISE_DATA=192.0.2.2:34801", pegasus, "config", "lint", dir+"/"+name)
		}
	}
}

// newCluster returns a shell in dir for a new Kubernetes cluster, and its kubelet, which the caller starts.
func newCluster(t *testing.T, image image, dir string) (*script.Shell, *kubelet) {
	t.Helper()
	need(t, "helm", "kubectl", "kube-apiserver", "kube-controller-manager", "etcd")
	network, pods := newNetwork(t), t.TempDir()
	kubectl, _ := exec.LookPath("kubectl")
	must(t, write(dir+"/bin/kubectl", `#!/bin/sh
[ "$1" != logs ] || exec cat `+pods+`/$2.log
[ "$1" = exec ] || exec `+kubectl+` "$@"
pod=$2; shift 3; exec `+pods+`/$pod "$@"
`, 0o755))
	must(t, os.Symlink(image.files+"/usr/bin/pegasus", dir+"/bin/pegasus"))
	must(t, os.Symlink(root+"/deploy", dir+"/deploy"))
	shell := script.NewShell(t, dir)
	return shell, &kubelet{t: t, api: startKubernetes(t, shell, dir), network: network, image: image, dir: pods}
}

// replacePod deletes a pod once the controller knows the last upgrade, and waits for the pod's successor.
// kubectl's own wait never ends if the successor appears before kubectl watches the name.
func replacePod(t *testing.T, shell *script.Shell, name string) {
	t.Helper()
	uid := "kubectl get pod " + name + " -o jsonpath={.metadata.uid}"
	sh(t, shell, "generation=$(kubectl get statefulset pegasus -o jsonpath={.metadata.generation})",
		"kubectl wait statefulset/pegasus --for=jsonpath={.status.observedGeneration}=$generation --timeout=1m",
		"old=$("+uid+")", "kubectl delete pod "+name+" --wait=false",
		"new=$("+uid+") && [ $new != $old ] # repeat until it succeeds")
}

func TestChartInstallsUpgradesAndScales(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	image := buildImage(t)
	if !isolate(t) {
		return
	}
	shell, kubelet := newCluster(t, image, t.TempDir())
	kubelet.start()

	follow(t, shell, section(t, "docs/containers.md", "Install"))
	const meta = "--meta pegasus-2.pegasus.default.svc.cluster.local:34601"
	sh(t, shell, "$CLI doctor --limits.connections 100 --storage.table_cache_files 100",
		"pegasus table ls "+meta+" # prints TLS and exits with 3",
		"pegasus context set paris "+meta+" --server-name pegasus.default.svc --ca secure/admin/ca.crt"+
			" --cert secure/admin/admin.crt --key secure/admin/admin.key --use",
		"pegasus kv get users alice name # prints Alice",
		"kubectl get pdb pegasus -o jsonpath={.status.disruptionsAllowed} # repeat until it prints 1",
		"helm upgrade pegasus "+chart+" --reuse-values --set cluster.id=2 # prints cannot and exits with 1")

	// The API server also accepts what the optional values render.
	sh(t, shell, "helm template other "+chart+" --set "+minimalValues+",replicas=3,metaMembers=1,user=0,antiAffinity=preferred"+
		",podLabels.team=db,serviceAccountName=db,priorityClassName=high,persistence.storageClassName=ssd"+
		" | kubectl apply --dry-run=server --validate=strict --warnings-as-errors -o json -f - # prints safe-to-stop")

	const addresses = "kubectl get pods -o jsonpath='{range .items[*]}{.status.podIP}{\"\\n\"}{end}'"
	sh(t, shell, addresses+" >before")
	follow(t, shell, section(t, "docs/containers.md", "Upgrade"))
	sh(t, shell, addresses+" >upgraded", "grep -Fxcf before upgraded # prints 0 and exits with 1",
		"pegasus kv set users bob name Bob")

	follow(t, shell, section(t, "docs/containers.md", "Scale"))
	sh(t, shell, addresses+" | grep -Fxcf upgraded # prints 3", // scaling restarted no pod
		"pegasus cluster health --wait 1m", "pegasus kv get users bob name # prints Bob")

	// Pod 2 breaks. Only upgrades that restart no pod pass.
	const upgrade = "helm upgrade pegasus " + chart + " --reuse-values --set "
	repair := section(t, "docs/containers.md", "Repair a broken pod")
	pause, resume := repair[:1], repair[len(repair)-2:len(repair)-1]
	follow(t, shell, pause)
	sh(t, shell, upgrade+"safeToStopSeconds=1")
	replacePod(t, shell, "pegasus-3")
	sh(t, shell, "$CLI cluster health --wait 2m", upgrade+"image="+brokenImage)
	replacePod(t, shell, "pegasus-2")
	follow(t, shell, resume)
	sh(t, shell, upgrade+"image=other # prints spare and exits with 1", upgrade+"replicas=4 --dry-run=server")

	// The controller deletes pod 3 all the same. It outwaits its timer and the 30 seconds after it,
	// like a hook that starts later.
	sh(t, shell, "kubectl get pod pegasus-3 # repeat until it prints Terminating",
		"timeout 35 kubectl exec pegasus-3 -- pegasus node safe-to-stop self --wait 1s # exits with 124",
		"$CLI kv set users carol name Carol")
	follow(t, shell, repair)
	sh(t, shell, "$CLI kv get users carol name # repeat until it prints Carol")
}
