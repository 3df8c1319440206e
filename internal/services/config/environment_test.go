package config

import (
	"strings"
	"testing"
)

func TestVariablesThatAreNoKeys(t *testing.T) {
	for want, names := range map[string]string{
		"ignored": "VERSION AUTHOR HOME TESTS SOAK API METAS IMAGE_TAG KAFKA_PASSWORD SERVICES_CACHE NODE_IP " +
			"SERVICE_HOST SERVICE_PORT PORT META_SERVICE_HOST META_SERVICE_PORT_CLIENT META_PORT_34601_TCP META_PORT_34601_TCP_ADDR",
		"warning": "DATA_DIR META CLUSTER NODE_NAME NODE_DATA_DIRECTORY LOG_DIR BACKUP_SCHEDULES DATADIR CONFIG_FILE CONTEXT_NAME TOKEN",
		"error": "NODE_DATADIR NODEID LOG_LEVLE CLIENT_METAS CLINET_META SECURITY_MOD CONFG node_id " +
			"SECURITY_ENABLED TLS_CERT AUTH_MODE BACKUP_KEY BACKUP_ENCRYPTION_KEY AUTHENTICATION TLSCERT ENABLE_TLS REQUIRE_AUTH SSL_CERT SECURE",
	} {
		for name := range strings.FieldsSeq(names) {
			got := "ignored"
			if warnings, err := CheckEnvironment([]string{EnvPrefix + name + "=1"}, true); err != nil {
				got = "error"
			} else if len(warnings) > 0 {
				got = "warning"
			}
			if got != want {
				t.Errorf("%s%s: %s, want %s", EnvPrefix, name, got, want)
			}
		}
	}
}

func TestOnlyANodeRefusesAVariableThatMayBeMeantToProtectIt(t *testing.T) {
	warnings, err := CheckEnvironment([]string{"PEGASUS_TLS_CERT=x"}, false)
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "did you mean PEGASUS_TLS_CERT_FILE?") {
		t.Errorf("a client gets %q, %v", warnings, err)
	}
	t.Setenv("PEGASUS_TLS_CERT", "x")
	cfg := DefaultServer()
	if _, err := Load(&cfg, "", nil); err == nil {
		t.Error("a node would start without TLS")
	}
}
