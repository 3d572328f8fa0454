{{- /*
A restore runs in the nodes' pods, and must reach the series as the backups did. So while restore.url is set, those pods
get the backups' annotations and volumes besides their own, which take precedence. Each template returns YAML.
*/}}

{{- define "tagma.nodeAnnotations" -}}
{{- $all := dict "checksum/config" (toYaml .Values.config | sha256sum) }}
{{- if (.Values.restore).url }}
{{- if .Values.backup.serviceAccountName }}
{{- /* EKS would otherwise give the web identity to every container of the pod. */}}
{{- $_ := set $all "eks.amazonaws.com/skip-containers" "identity,node" }}
{{- end }}
{{- $all = mergeOverwrite $all (.Values.backup.podAnnotations | default dict) }}
{{- end }}
{{- mergeOverwrite $all (.Values.podAnnotations | default dict) | toYaml }}
{{- end }}

{{- /* The lists "volumes" and "mounts". A volume is renamed if the pod has another of its name. */}}
{{- define "tagma.restoreStorage" -}}
{{- $taken := list "data" "config" "identities" "restore" }}
{{- range .Values.extraVolumes }}{{ $taken = append $taken .name }}{{ end }}
{{- $paths := list "/var/lib/tagma" "/etc/tagma/restore" }}
{{- range .Values.extraVolumeMounts }}{{ $paths = append $paths .mountPath }}{{ end }}
{{- $names := ternary (dict "ca" "ca") dict (not (empty .Values.caBundle)) }}
{{- $volumes := list }}
{{- range .Values.backup.extraVolumes }}
{{- $name := ternary (printf "backup-%s" (sha256sum .name | trunc 8)) .name (has .name $taken) }}
{{- $_ := set $names .name $name }}
{{- $volumes = append $volumes (set (deepCopy .) "name" $name) }}
{{- end }}
{{- $mounts := .Values.extraVolumeMounts | default list }}
{{- range .Values.backup.extraVolumeMounts }}
{{- if and (hasKey $names .name) (not (has .mountPath $paths)) }}
{{- $mounts = append $mounts (set (deepCopy .) "name" (get $names .name)) }}
{{- end }}
{{- end }}
{{- toYaml (dict "volumes" $volumes "mounts" $mounts) }}
{{- end }}
