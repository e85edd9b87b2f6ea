colour: white
watts: 40
keepers: [mary]
# Omitted from the ConfigMap if empty.
motto: ""
