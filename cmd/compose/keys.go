package compose

// Effect is what becomes of a key.
type Effect string

// The effects.
const (
	Honoured Effect = "honoured"
	NoEffect Effect = "no effect"
	Refused  Effect = "refused"
)

// Rule is the effect of some keys. Unless they are honoured, it is also that of all keys below them.
type Rule struct {
	// Keys are separated by spaces. "*" is any name, and "[]" any item of a list.
	Keys   string
	Effect Effect
	// Text says what an honoured key becomes, what happens instead of one without effect, or the remedy of a refusal.
	Text string
}

// Section has the rules for the keys below a prefix.
type Section struct {
	Title, Prefix string
	Rules         []Rule
}

// Sections returns the table of all keys, which is also the manual's reference.
func Sections() []Section {
	return []Section{
		{"Top level", "", topRules()},
		{"Services", "services.*.", serviceRules()},
		{"Builds", "services.*.build.", buildRules()},
		{"Ports and networks of a service", "services.*.", networkRules()},
		{"Mounts of a service", "services.*.", mountRules()},
		{"Sizes and resources", "services.*.", deployRules()},
		{"Access to the machine", "services.*.", machineRules()},
		{"Volumes, networks, configs and secrets", "", definitionRules()},
	}
}

const (
	noLabels   = "containers get only Paceline's labels; to route a host name, use x-paceline.hosts"
	oneNetwork = "all services of a project share one network, whose addresses the nodes choose"
	serveModel = "run the model's server as a service"
	runOutside = "remove it, or run this service outside Paceline"
)

func topRules() []Rule {
	return []Rule{
		{"name", Honoured, "the project, which begins the name of each resource. `--project-name` and `COMPOSE_PROJECT_NAME` replace it; the default is the directory's name"},
		{"services services.*", Honoured, "a template and a group, both named `PROJECT-SERVICE`"},
		{"include include.[].path include.[].env_file include.[].project_directory", Honoured, "relative paths inside the project, without variables"},
		{"volumes volumes.* networks networks.* configs configs.* secrets secrets.*", Honoured, "see below"},
		{"version", NoEffect, "it is obsolete"},
		{"jobs", Refused, "write a service with x-paceline.once, or give one x-paceline.crons"},
		{"models", Refused, serveModel},
	}
}

func serviceRules() []Rule {
	return []Rule{
		{"image", Honoured, "pinned to a digest, until the name changes or you pass `--pull`. If another service builds an image of this name, that build"},
		{"command entrypoint working_dir user init read_only shm_size", Honoured, "the container's settings. Root needs nodes with `--trust-deployers`"},
		{"environment env_file env_file.[].path env_file.[].required env_file.[].format", Honoured, "the template's variables"},
		{"extends extends.file extends.service profiles", Honoured, "resolved by the CLI; see `--profile`"},
		{"depends_on depends_on.* depends_on.*.condition depends_on.*.required", Honoured,
			"a new version waits for the other service. One that others await with `service_completed_successfully` is [one-off](../compose.md#migrations)"},
		{"depends_on.*.restart", NoEffect, "a service keeps running when one that it depends on is replaced"},
		{"healthcheck healthcheck.test healthcheck.disable healthcheck.interval healthcheck.timeout healthcheck.retries healthcheck.start_period healthcheck.start_interval", Honoured,
			"a check inside the container, [with Docker's timing](../drivers.md#checks-with-dockers-timing); by default the image's. A container that fails the file's check is replaced. " +
				"It has [a limited time](containers.md#with-dockerchecks) to pass for the first time"},
		{"restart", Honoured, "if it is absent, `no` or `on-failure`, a container that exits with status 0 [has completed](../start-order.md#let-a-group-complete). After any other end, it is replaced"},
		{"stop_signal stop_grace_period", Honoured, "the template's `stop`"},
		{"labels label_file annotations", NoEffect, noLabels},
		{"logging", NoEffect, "output is kept for `paceline logs`"},
		{"pull_policy", Honoured, "`always` resolves the tag at each apply. Periods get a note"},
		{"pull_refresh_after", NoEffect, "a tag keeps its digest until you apply with --pull"},
		{"attach stdin_open tty", NoEffect, "containers have no terminal and no input, so a shell or a watcher that reads its input exits at once; for a terminal, use `paceline exec`"},
		{"develop", NoEffect, "it is for `docker compose watch`"},
		{"pre_start", Refused, "make it a service, and depend on that with condition: service_completed_successfully"},
		{"post_start pre_stop", Refused, "move the command into the entrypoint"},
		{"provider", Refused, "run it as a service with an image"},
		{"models", Refused, serveModel},
	}
}

func buildRules() []Rule {
	return []Rule{
		{"context dockerfile dockerfile_inline args target labels platforms", Honoured, "built by your own Docker for one platform, and uploaded. The context and the Dockerfile must be inside the project"},
		{"cache_from cache_to no_cache no_cache_filter pull", NoEffect, "the build uses your Docker's cache and base images"},
		{"tags provenance sbom", NoEffect, "the image is uploaded by its content, and not pushed"},
		{"extra_hosts isolation network shm_size ulimits", NoEffect, "the build runs with Docker's defaults"},
		{"additional_contexts secrets ssh entitlements privileged", Refused, "build and push the image yourself, and name it with image"},
	}
}

func networkRules() []Rule {
	return []Rule{
		{"ports ports.[].target ports.[].published ports.[].host_ip ports.[].protocol ports.[].app_protocol", Honoured, "see [Ports](../compose.md#ports). UDP is refused"},
		{"ports.[].mode ports.[].name", NoEffect, "every node accepts a published port"},
		{"expose", Honoured, "other services reach every TCP port without it; a declared port is published on the node's private address, so its connections are direct and outlast restarts of nodes"},
		{"hostname container_name links networks networks.* networks.*.aliases", Honoured, "more names of the service in its project; `hostname` is also the container's own"},
		{"network_mode", Honoured, "`bridge` and `default` mean the project's network. All others are refused"},
		{"networks.*.driver_opts networks.*.gw_priority networks.*.interface_name networks.*.ipv4_address networks.*.ipv6_address networks.*.link_local_ips " +
			"networks.*.mac_address networks.*.priority networks.*.use_service_name_alias mac_address", NoEffect, oneNetwork},
		{"dns dns_opt dns_search domainname extra_hosts", NoEffect, "names outside the project are resolved by the node's DNS servers"},
		{"external_links", NoEffect, "to reach another project's service, add x-paceline.template.links"},
	}
}

func mountRules() []Rule {
	return []Rule{
		{"volumes volumes.[].type volumes.[].source volumes.[].target volumes.[].read_only volumes.[].volume volumes.[].bind", Honoured,
			"see [Files and volumes](../compose.md#files-and-volumes). `/etc/localtime` and `/etc/timezone` are left out with a note; other paths outside the project are refused"},
		{"volumes_from", Honoured, "the other service's mounts. `container:` is refused"},
		{"tmpfs volumes.[].tmpfs volumes.[].tmpfs.size volumes.[].tmpfs.mode", Honoured, "with `size`, `mode` and `exec`"},
		{"volumes.[].consistency volumes.[].bind.create_host_path volumes.[].bind.propagation volumes.[].bind.recursive volumes.[].bind.selinux volumes.[].volume.labels",
			NoEffect, "no directory of a host is mounted"},
		{"volumes.[].volume.nocopy", Honoured, "without it, a new volume gets the files of its owner's image"},
		{"volumes.[].volume.subpath", Refused, "mount the whole volume, or define another"},
		{"volumes.[].image", Refused, "copy the files in a Dockerfile"},
		{"configs configs.[].source configs.[].target secrets secrets.[].source secrets.[].target", Honoured, "a read-only file"},
		{"configs.[].uid configs.[].gid configs.[].mode secrets.[].uid secrets.[].gid secrets.[].mode", NoEffect, "every user of the container can read the file"},
	}
}

func deployRules() []Rule {
	return []Rule{
		{"scale deploy deploy.replicas deploy.mode", Honoured, "the group's size; at most 1 with a volume. `global` runs one on every node, and `replicated-job` runs once"},
		{"cpus mem_limit deploy.resources deploy.resources.limits deploy.resources.limits.cpus deploy.resources.limits.memory deploy.resources.reservations", Honoured,
			"limits, which also reserve that much of a node"},
		{"mem_reservation deploy.resources.reservations.cpus deploy.resources.reservations.memory", NoEffect, "a container reserves its limit"},
		{"deploy.placement deploy.placement.constraints", Honoured, "`node.labels.NAME == VALUE` selects nodes by label. Other constraints get a note"},
		{"deploy.placement.preferences deploy.placement.max_replicas_per_node", NoEffect, "containers are spread over zones and nodes"},
		{"deploy.update_config deploy.update_config.order", Honoured, "the default is `start-first` for a public service or several replicas, and otherwise `stop-first`"},
		{"deploy.update_config.delay deploy.update_config.failure_action deploy.update_config.max_failure_ratio deploy.update_config.monitor " +
			"deploy.update_config.parallelism deploy.rollback_config", NoEffect, "a version that fails is rolled back; tune that with x-paceline.group.update"},
		{"deploy.restart_policy deploy.restart_policy.condition", Honoured, "as `restart`"},
		{"deploy.restart_policy.delay deploy.restart_policy.max_attempts deploy.restart_policy.window", NoEffect, "a container that keeps failing is replaced at growing intervals"},
		{"deploy.labels", NoEffect, noLabels},
		{"deploy.endpoint_mode", NoEffect, "a name leads to the service's healthy containers"},
		{"cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpuset", NoEffect, "limit the CPU with cpus"},
		{"mem_swappiness memswap_limit oom_kill_disable oom_score_adj", NoEffect, "limit the memory with mem_limit"},
		{"ulimits ulimits.* ulimits.*.soft ulimits.*.hard pids_limit deploy.resources.limits.pids", Honoured, "up to [the node's bounds](containers.md#bounds-of-ulimits); a higher value is lowered with a note"},
		{"blkio_config cgroup_parent storage_opt sysctls umask", NoEffect, "containers get the defaults of the node and its Docker engine"},
	}
}

func machineRules() []Rule {
	return []Rule{
		{"cap_add", Honoured, "root has Docker's usual capabilities. `NET_RAW`, `MKNOD`, `SETFCAP`, `IPC_LOCK`, `SYS_NICE` and `SYS_RESOURCE` are left out with a note; others are refused"},
		{"cap_drop", NoEffect, "root keeps the capabilities to own files and switch users, and other users have none; set user"},
		{"security_opt", NoEffect, "containers get the engine's default profiles, and no-new-privileges"},
		{"group_add", NoEffect, "name one group, as in user: UID:GID"},
		{"platform", Honoured, "for a build; a node pulls an image for its own platform"},
		{"isolation", NoEffect, "it is for Windows containers"},
		{"cgroup ipc pid userns_mode uts", Honoured, "`private` and `shareable` are the default. A namespace of the host or of another container is refused"},
		{"privileged use_api_socket runtime credential_spec", Refused, runOutside},
		{"devices device_cgroup_rules gpus deploy.resources.reservations.devices deploy.resources.reservations.generic_resources", Refused, runOutside},
	}
}

func definitionRules() []Rule {
	return []Rule{
		{"volumes.*.driver", Honoured, "only `local`"},
		{"volumes.*.driver_opts", Refused, "remove it; a volume is a directory of the node"},
		{"volumes.*.external volumes.*.name", NoEffect, "the volume belongs to this project, and starts without the files of Docker's volume; a new external one needs a reviewed plan"},
		{"networks.*.internal", Honoured, "a service with only such networks publishes no port. It is not isolated: it can connect anywhere, and its declared ports are open on the nodes' private addresses"},
		{"networks.*.attachable networks.*.driver networks.*.driver_opts networks.*.enable_ipv4 networks.*.enable_ipv6 networks.*.external networks.*.ipam networks.*.name", NoEffect, oneNetwork},
		{"configs.*.file configs.*.content configs.*.environment", Honoured, "uploaded, and versioned with the template"},
		{"configs.*.name", NoEffect, "a config is a part of the template"},
		{"configs.*.external configs.*.template_driver", Refused, "give it a file or content"},
		{"secrets.*.file secrets.*.environment", Honoured, "the secret `PROJECT-NAME`, which `apply` creates, or changes after a review"},
		{"secrets.*.external secrets.*.external.name secrets.*.name", Honoured, "a secret of the cluster, from `paceline secret set`"},
		{"secrets.*.driver secrets.*.driver_opts secrets.*.template_driver", Refused, "give it a file, or make it external and use `paceline secret set`"},
		{"volumes.*.labels networks.*.labels configs.*.labels secrets.*.labels", NoEffect, "only containers have labels"},
	}
}
