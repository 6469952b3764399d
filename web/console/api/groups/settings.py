"""Changes the setting of a group that a finding names."""

from dataclasses import dataclass

from fastapi import APIRouter

from quorumlog.admin import previews
from quorumlog.admin.configs import Resource, values_of
from quorumlog.web.console.api.common import Body, Pinned, Viewing, changes_nothing
from quorumlog.web.console.api.polled import Name

router = APIRouter()


class GroupSetting(Body):
    setting: Name
    value: Name


@dataclass(frozen=True, slots=True)
class GroupSettingPreview:
    old: str | None
    new: str
    pin: str


@router.post("/group/setting/preview")
@changes_nothing
def preview_group_setting(viewer: Viewing, name: Name, wanted: GroupSetting) -> GroupSettingPreview:
    """Show the old and the new value. A change that the cluster would refuse is an error."""
    configs = viewer.admin.configs
    group = Resource.group(name)
    configs.alter(group, {wanted.setting: wanted.value}, validate_only=True)
    pin = previews.of_settings(viewer.admin, group)
    return GroupSettingPreview(values_of(configs.describe(group)).get(wanted.setting), wanted.value, pin.state)


@router.put("/group/setting", status_code=204)
def change_group_setting(viewer: Viewing, name: Name, wanted: GroupSetting, pin: Pinned = None) -> None:
    """Change one setting of a group."""
    previews.of_settings(viewer.admin, Resource.group(name)).require(pin)
    viewer.admin.configs.alter(Resource.group(name), {wanted.setting: wanted.value})
