//go:build release

package install

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

// kubernetes is a real control plane, without nodes. It listens on the loopback of an isolated test.
type kubernetes struct {
	client *http.Client
}

const (
	apiServer = "https://127.0.0.1:6443"
	apiToken  = "test"
)

// startKubernetes also configures kubectl and helm for a shell in dir.
func startKubernetes(t *testing.T, shell *script.Shell, dir string) *kubernetes {
	t.Helper()
	ca, err := pki.NewAuthority("kubernetes", time.Hour)
	must(t, err)
	pair, err := ca.Issue(pki.Request{CommonName: "api", Hosts: []string{"127.0.0.1"}, Server: true, Validity: time.Hour})
	must(t, err)
	for name, text := range map[string]string{
		"api.crt": string(pair.Cert), "api.key": string(pair.Key), "ca.crt": string(ca.PEM().Cert),
		"tokens": apiToken + ",admin,admin,system:masters\n",
		"config": `{apiVersion: v1, kind: Config, current-context: test,
  clusters: [{name: test, cluster: {server: "` + apiServer + `", certificate-authority: ca.crt}}],
  users: [{name: test, user: {token: ` + apiToken + `}}],
  contexts: [{name: test, context: {cluster: test, user: test}}]}`,
	} {
		must(t, write(dir+"/.kube/"+name, text, 0o600))
	}
	t.Cleanup(func() {
		for _, name := range []string{"etcd", "api", "controllers", "scheduler"} {
			if text, _ := os.ReadFile(dir + "/.kube/" + name + ".log"); t.Failed() {
				t.Logf("%s ends with:\n%s", name, text[max(0, len(text)-1500):])
			}
		}
	})
	sh(t, shell, "cd .kube; etcd >etcd.log 2>&1 &",
		"cd .kube; kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 192.0.2.1"+
			" --watch-cache=false --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens"+
			" --feature-gates PodTopologyLabelsAdmission=true --disable-admission-plugins TaintNodesByCondition"+
			" --service-account-issuer https://kubernetes.test --service-account-key-file api.crt"+
			" --service-account-signing-key-file api.key --service-cluster-ip-range 198.51.100.0/24 >api.log 2>&1 &")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.PEM().Cert)
	k := &kubernetes{&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}}
	must(t, testenv.Retry(t.Context(), 2*time.Minute, func(ctx context.Context) error { return k.call(ctx, "GET", "", nil, nil) }))
	sh(t, shell, "cd .kube; kube-controller-manager --kubeconfig config --secure-port 0 --leader-elect=false"+
		" --controllers statefulset,disruption,serviceaccount >controllers.log 2>&1 &",
		"kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
	return k
}

// startScheduler starts a real scheduler that ignores volumes, because no driver binds their claims.
func startScheduler(t *testing.T, shell *script.Shell, dir string) {
	t.Helper()
	must(t, write(dir+"/.kube/scheduler.yaml", `apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: config}
leaderElection: {leaderElect: false}
profiles:
  - plugins: {multiPoint: {disabled: [{name: VolumeBinding}, {name: VolumeZone}, {name: VolumeRestrictions}, {name: NodeVolumeLimits}]}}
`, 0o600))
	sh(t, shell, "cd .kube; kube-scheduler --config scheduler.yaml --secure-port 0 >scheduler.log 2>&1 &")
}

// call sends a request about the namespace default.
func (k *kubernetes) call(ctx context.Context, method, path string, body, answer any) error {
	var content bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&content).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, apiServer+"/api/v1/namespaces/default"+path, &content)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+apiToken)
	if request.Header.Set("Content-Type", "application/json"); method == "PATCH" {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := k.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err == nil && response.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	case err == nil && answer != nil:
		return json.Unmarshal(text, answer)
	}
	return err
}
