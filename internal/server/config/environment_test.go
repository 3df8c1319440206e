package config

import (
	"strings"
	"testing"
)

func TestVariablesThatAreNoKeys(t *testing.T) {
	for want, names := range map[string]string{
		"ignored": "VERSION HOME TESTS SOAK API METAS IMAGE_TAG KAFKA_PASSWORD SERVICES_CACHE NODE_IP " +
			"SERVICE_HOST SERVICE_PORT PORT META_SERVICE_HOST META_SERVICE_PORT_CLIENT META_PORT_34601_TCP META_PORT_34601_TCP_ADDR",
		"warning": "DATA_DIR META CLUSTER NODE_NAME NODE_DATA_DIRECTORY LOG_DIR BACKUP_SCHEDULES",
		"error":   "NODE_DATADIR NODEID LOG_LEVLE CLIENT_METAS CLINET_META SECURITY_MOD CONFG node_id",
	} {
		for name := range strings.FieldsSeq(names) {
			got := "ignored"
			if warnings, err := CheckEnvironment([]string{EnvPrefix + name + "=1"}); err != nil {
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
