noinst_LIBRARIES += libtopology.a
libtopology_a_SOURCES = \
	%D%/parameter.c %D%/parameter.h %D%/parameter_check.c %D%/pattern.c %D%/pattern.h %D%/policy.c \
	%D%/match.h %D%/policy.h %D%/policy_keys.def %D%/rule_regex.c %D%/state_parameter.c \
	%D%/access.c %D%/access.h %D%/audit.c %D%/audit.h %D%/audit_change.c %D%/resources.def %D%/rule.c %D%/rule.h %D%/rule_text.c %D%/state_rule.c \
	%D%/key_bridge.c %D%/key_bridge.h %D%/user_scope.c %D%/user_scope.h \
	%D%/defaults.c %D%/defaults.h %D%/delays.c %D%/exchange_types.c %D%/exchange_types.def %D%/guard.c %D%/guard.h %D%/terms.c \
	%D%/events.def %D%/events.h %D%/events_diff.c %D%/events_place.c %D%/events_ring.c \
	%D%/moves.c %D%/moves.h %D%/redis_stream.c %D%/redis_stream.h %D%/refound.c %D%/refound.h \
	%D%/cleanup.h %D%/stream_queue.c %D%/stream_queue.h \
	%D%/again.c %D%/capture.c %D%/capture.h %D%/changes.c %D%/codec.c %D%/commands.c %D%/commands.def %D%/commands.h %D%/form_plan.c %D%/form_plan.h %D%/forming.c %D%/host.c %D%/identity.c %D%/identity.h %D%/join.c %D%/keys.c %D%/match.c %D%/members.c \
	%D%/object.c %D%/object.h %D%/partition.c %D%/partition.h %D%/pmap.c %D%/pmap.h %D%/private.h %D%/proposals.c %D%/starts.c %D%/state.c %D%/state.h %D%/state_node.c %D%/state_partition.c %D%/state_private.h %D%/state_topic.c %D%/state_verifier.c %D%/state_vhost.c %D%/store.c %D%/take_over.c %D%/topology.h %D%/view.c %D%/voters_plan.c %D%/voters_plan.h %D%/wish.c %D%/wish.h %D%/outcomes.c
