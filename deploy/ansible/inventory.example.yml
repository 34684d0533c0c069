# The machines and their individual settings. Each inventory name becomes the node name.
paceline:
  hosts:
    n1: {ansible_host: 10.0.0.1, paceline_zone: a}
    n2: {ansible_host: 10.0.0.2, paceline_zone: b}
    n3: {ansible_host: 10.0.0.3, paceline_zone: c}
  vars:
    ansible_user: admin # needs sudo
    # Settings for all nodes. Each flag of "paceline agent" has a variable: --allow is PACELINE_ALLOW.
    paceline_settings:
      PACELINE_ALLOW: /opt/web/bin/web # programs that the nodes may run
      # For "paceline deploy --https":
      # PACELINE_HTTP_ADDR: ":80"
      # PACELINE_HTTPS_ADDR: ":443"
