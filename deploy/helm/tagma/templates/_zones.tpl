{{- /*
The nodes' StatefulSets, as a list of {name, zone, nodes}. All pods of a StatefulSet have one template, so each zone needs its own.
Nodes go to the zones in turn, as with `tagma init --zones`, and pod i of a set runs the i-th of its nodes.
*/}}
{{- define "tagma.nodeSets" -}}
{{- $replicas := int .Values.replicas }}
{{- range $i, $zone := .Values.zones }}
- name: {{ include "tagma.zoneSet" (list $ $i) | quote }}
  zone: {{ quote $zone }}
  nodes: {{ untilStep $i $replicas (len $.Values.zones) | toJson }}
{{- else }}
- name: {{ include "tagma.nodes" . | quote }}
  nodes: {{ until $replicas | toJson }}
{{- end }}
{{- end }}

{{- /* The name of the StatefulSet of the i-th zone: (list $ i). A zone's own name may be too long, or invalid in an address. */}}
{{- define "tagma.zoneSet" -}}
{{- include "tagma.name" (list (index . 0) (printf "-%c" (add 97 (index . 1))) 52) }}
{{- end }}

{{- /* The labels of the pods of one StatefulSet: (list $ set). */}}
{{- define "tagma.setLabels" -}}
{{- include "tagma.labels" (index . 0) }}
{{- with (index . 1).zone }}
tagma/zone: {{ quote . }}
{{- end }}
{{- end }}

{{- /* Other zones would give the nodes other addresses and empty volumes, and Helm would delete their StatefulSets. */}}
{{- define "tagma.checkZones" -}}
{{- $zones := .Values.zones | default list }}
{{- if gt (len $zones) (int .Values.replicas) }}
{{- fail "there are more zones than replicas" }}
{{- end }}
{{- $names := list (include "tagma.nodes" .) }}
{{- range until (len $zones | add1 | int) }}
{{- $names = append $names (include "tagma.zoneSet" (list $ .)) }}
{{- end }}
{{- $installed := list }}
{{- $found := false }}
{{- range $names }}
{{- $labels := dig "spec" "selector" "matchLabels" dict (lookup "apps/v1" "StatefulSet" $.Release.Namespace .) }}
{{- if eq (get $labels "app.kubernetes.io/instance") $.Release.Name }}
{{- $found = true }}
{{- $installed = append $installed (get $labels "tagma/zone") | compact }}
{{- end }}
{{- end }}
{{- if and $found (ne (toJson $installed) (toJson $zones)) }}
{{- fail (printf "zones cannot change to %v, because the nodes would lose their addresses and volumes; keep the value, or restore a backup into a new release" $zones) }}
{{- end }}
{{- end }}
