package config

// Reload returns s with the reloadable keys taken from next. It lists the keys that changed, and
// those that differ but need a restart.
func (s Server) Reload(next Server) (merged Server, changed, needRestart []string) {
	wanted := Fields(next)
	for i, field := range Fields(&s) {
		switch {
		case field.Value() == wanted[i].Value():
		case field.Reloadable:
			field.value.Set(wanted[i].value)
			changed = append(changed, field.Key)
		default:
			needRestart = append(needRestart, field.Key)
		}
	}
	return s, changed, needRestart
}
