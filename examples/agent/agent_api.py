# SPDX-License-Identifier: Apache-2.0
"""What the agents share with their conductor and their callers: targets, an object, an exception
and a serializer. No step changes this file."""
import dataclasses
from typing import Any

import oslo_messaging
from oslo_context.context import RequestContext

AGENTS = oslo_messaging.Target(topic='agents')
CONDUCTOR = oslo_messaging.Target(topic='conductor', version='3.0')
EXCEPTION_MODULES = [__name__]  # for allowed_remote_exmods


@dataclasses.dataclass
class Flavor:
    name: str
    cores: int


class FlavorNotFound(Exception):
    """The conductor raises this."""


class Serializer(oslo_messaging.Serializer):
    def serialize_entity(self, ctxt: RequestContext, entity: Any) -> Any:
        return (
            {'agent.flavor': dataclasses.asdict(entity)} if isinstance(entity, Flavor) else entity
        )

    def deserialize_entity(self, ctxt: RequestContext, entity: Any) -> Any:
        return (
            Flavor(**entity['agent.flavor'])
            if isinstance(entity, dict) and 'agent.flavor' in entity
            else entity
        )

    def serialize_context(self, ctxt: RequestContext) -> dict[str, Any]:
        return ctxt.to_dict()

    def deserialize_context(self, ctxt: dict[str, Any]) -> RequestContext:
        """The new context also becomes the current one, whose request id oslo.log prints."""
        return RequestContext.from_dict(ctxt)
