{{- /* Renders nothing, but fails with a list of all invalid values. */ -}}
{{- $report := print (include "ferroplane.unsupported" .) "\n" (include "ferroplane.contradictions" .) -}}
{{- with splitList "\n" $report | compact -}}
{{- fail (print "invalid values:\n- " (join "\n- " .)) -}}
{{- end -}}
