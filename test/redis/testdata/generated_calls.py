"""Calls the operations of the package `generated`, which openapi-python-client has made from a description."""

import importlib
import io
import json
import re
import time
import typing
from pathlib import Path

import attrs
import generated
from generated.types import File
from ruamel.yaml import YAML

PATIENCE_SECONDS = 60


def undescribed(value):
    """Yields the fields of an answer that its schema lacks."""
    if isinstance(value, list):
        for item in value:
            yield from undescribed(item)
    elif attrs.has(type(value)):
        fields = attrs.asdict(value, recurse=False)
        others = fields.pop("additional_properties", {})
        if fields:  # otherwise it is a map
            yield from (f"{type(value).__name__}.{name}" for name in others)
        yield from undescribed([*fields.values(), *others.values()])


def comparable(value):
    """Cuts times to the seconds, because Python writes them in another form."""
    text = json.dumps(value, sort_keys=True)
    return json.loads(re.sub(r'(T\d\d:\d\d:\d\d)(\.\d+)?(Z|[-+]\d\d:\d\d)"', r'\1"', text))


class Operations:
    """The operations of a description, and which of them were called."""

    def __init__(self, description):
        self.modules, self.called, self.succeeded = {}, set(), set()
        for path in YAML(typ="safe").load(Path(description))["paths"].values():
            for operation in (o for method, o in path.items() if method != "parameters"):
                name, tag = operation["operationId"], operation.get("tags", ["default"])[0]
                module = re.sub("([A-Z])", r"_\1", name).lower()
                self.modules[name] = f"generated.api.{tag.replace('-', '_')}.{module}"

    def send(self, client, name, /, *path, body=None, **parameters):
        """Returns the response, after checking that the generated types have all of its body."""
        try:
            module = importlib.import_module(self.modules[name])
        except ModuleNotFoundError:
            module = importlib.import_module(self.modules[name] + "_")  # the name is one of Python's
        if isinstance(body, bytes):
            parameters["body"] = File(payload=io.BytesIO(body))
        elif body is not None:
            kind = typing.get_type_hints(module.sync_detailed)["body"]
            parameters["body"] = (typing.get_args(kind) or [kind])[0].from_dict(body)
            assert not list(undescribed(parameters["body"])), (name, list(undescribed(parameters["body"])))
        response = module.sync_detailed(*path, client=client, **parameters)
        if isinstance(response.parsed, File):
            assert response.parsed.payload.getvalue() == response.content, name
        elif response.content:
            assert response.parsed is not None, f"{name} returns nothing for {response.content}"
            assert comparable(response.parsed.to_dict()) == comparable(json.loads(response.content)), name
            assert not list(undescribed(response.parsed)), (name, list(undescribed(response.parsed)))
        self.called.add(name)
        if response.status_code < 300:
            self.succeeded.add(name)
        return response

    def at(self, url, token=None):
        """Returns a function that calls an operation at a server, and checks the status."""
        client = generated.AuthenticatedClient(url, token) if token else generated.Client(url)

        def call(name, /, *path, status=200, **arguments):
            response = self.send(client, name, *path, **arguments)
            assert response.status_code == status, (name, response.status_code, response.content)
            return response

        return call

    def finish(self):
        missing = sorted(self.modules.keys() - self.called)
        assert not missing, f"the script does not call {missing}: add a call of each"
        print(f"{len(self.called)} operations, of which these were refused: {sorted(self.called - self.succeeded)}")


def wait_until(what, holds):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.05)
