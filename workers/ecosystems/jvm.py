"""Describes the tools of Java and Kotlin projects: their commands, files, caches and output.

The tools are Maven and Gradle.
"""

import posixpath
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote
from xml.etree.ElementTree import Element, SubElement, fromstring, tostring

from codeconvoy.workers.ecosystems.ecosystem import Ecosystem, PackageRegistry, Purpose, SettingsFile
from codeconvoy.workers.ecosystems.mirrors import basic_login
from codeconvoy.workers.ecosystems.project import (
    ProjectFiles,
    ProjectKind,
    Reporting,
    is_below,
    joined_arguments,
)
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings, read_existing

_GRADLE = r"(?:gradle|\./gradlew) --no-daemon"
_NO_TEST = (
    "-Dtest='*#none' -DfailIfNoTests=false -Dsurefire.failIfNoSpecifiedTests=false "
    "-Dmaven.test.failure.ignore"
)
"""Selects every class, and no method. A provider that can't select methods runs the tests, which may fail."""
_GRADLE_SETTINGS = ("settings.gradle", "settings.gradle.kts")
_GRADLE_OUTPUT = (
    *(".gradle/", "build/tmp/", "build/generated/", "build/intermediates/", "build/kotlin/"),
    *("build/classes/", "build/resources/main/", "build/resources/test/", "build/libs/*.?ar"),
    *("build/reports/", "build/test-results/", "build/jacoco/"),
)
_NO_GRADLE_TEST = (
    "echo 'allprojects { tasks.withType(Test).configureEach { filter { "
    'excludeTestsMatching("*"); failOnNoMatchingTests = false } } }\' >/tmp/no-tests.gradle'
)
"""Writes an init script. `--test-dry-run` would need Gradle 8.3."""
_COMMENT = "<!--.*?-->"
_MAVEN_INPUTS = ("pom.xml", ".mvn/")
_COPIED = ("mirrors", "profiles", "activeProfiles", "pluginGroups")


def _detect_maven(files: ProjectFiles) -> ProjectKind | None:
    if not files.has("pom.xml"):
        return None
    maven = "./mvnw" if files.has("mvnw") else "mvn"
    check = f"{maven} -B --offline test"
    # dependency:go-offline misses the provider that Surefire downloads only when it finds a class of tests.
    # Cleaning leaves only downloads, so that the result can be reused with other sources.
    prepare = f"{maven} -B -q test {_NO_TEST} && {maven} -B -q clean"
    modules = _modules(files, skipped=_COMMENT)
    usual = _modules(files, skipped=f"{_COMMENT}|<profiles>.*?</profiles>")
    optional = ", ".join(module for module in modules if module not in usual)
    caveat = optional and f"the check tests these modules only if their profile is active: {optional}"
    return ProjectKind(
        "Maven", prepare, check, _report_maven(check), language="JVM", covered=modules, caveat=caveat
    )


def _modules(files: ProjectFiles, *, skipped: str) -> list[str]:
    """Return the folders of a POM's modules, and of theirs. `skipped` matches text that is not read."""
    folders = [""]
    for parent in folders:
        pom = re.sub(f"(?s){skipped}", "", files.text(posixpath.join(parent, "pom.xml")))
        for name in re.findall(r"<(?:module|subproject)>\s*([^<]*[^<\s])", pom):
            folder = posixpath.normpath(posixpath.join(parent, name.removesuffix("/pom.xml")))
            if folder not in folders:
                folders.append(folder)
    return folders[1:]


def _detect_gradle(files: ProjectFiles) -> ProjectKind | None:
    if not files.has(*(f"{name}.gradle{kind}" for name in ("build", "settings") for kind in ("", ".kts"))):
        return None
    gradle = f"{'./gradlew' if files.has('gradlew') else 'gradle'} --no-daemon"
    # The build cache holds the results of earlier tests, whatever other files they have read.
    check = f"{gradle} --offline --no-build-cache test"
    # Gradle downloads the tests' runtime only when their task runs. A rule on coverage may then fail.
    download = f"{gradle} -I /tmp/no-tests.gradle test --continue || {gradle} testClasses"
    prepare = f"{_NO_GRADLE_TEST} && {download} && {gradle} clean && rm -rf .gradle"
    plugins = ("buildSrc", "build-logic")
    apart = [folder for folder in files.folders_with(*_GRADLE_SETTINGS) if not folder.endswith(plugins)]
    inner = files.folders_with("build.gradle", "build.gradle.kts", *_GRADLE_SETTINGS)
    covered = [folder for folder in inner if not is_below(f"{folder}/", apart)]
    return ProjectKind("Gradle", prepare, check, _report_gradle(check), language="JVM", covered=covered)


def _report_maven(check: str) -> Reporting:
    command = f"{check} --fail-at-end"
    recheck = f'{command} -Dsurefire.failIfNoSpecifiedTests=false -Dtest="{joined_arguments(",")}"'
    return Reporting(command, "**/target/surefire-reports/TEST-*.xml", recheck)


def _report_gradle(check: str) -> Reporting:
    """Return the commands for Gradle. There is no recheck: its filter fails in a module without a match."""
    return Reporting(f"{check} --continue", "**/build/test-results/*/TEST-*.xml", "")


def _read_maven(settings: ToolSettings) -> None:
    files = list(parse_maven_files(settings))
    logins = {
        server.findtext("id"): server_login(server)
        for file in reversed(files)
        for server in file.iterfind("servers/server")
    }
    kept = Element("settings")
    for name in _COPIED:
        entries: dict[str | None, Element] = {}
        for entry in (entry for file in files for entry in file.iterfind(f"{name}/*")):
            entries.setdefault(entry.findtext("id") or entry.text, entry)
        SubElement(kept, name).extend(list(entries.values()))
    for profile in kept.iterfind("profiles/profile"):
        for properties in profile.findall("properties"):  # the usual place of signing passphrases
            profile.remove(properties)
    for repository in kept.iter():
        if (url := repository.find("url")) is not None and repository.findtext("blocked") != "true":
            url.text = settings.add_sources(url.text or "", logins.get(repository.findtext("id"), ""))
    if files:
        settings.files[".m2/settings.xml"] = tostring(kept, encoding="unicode")
    for proxy in (proxy for file in files for proxy in file.iterfind("proxies/proxy")):
        if not settings.proxy and proxy.findtext("active") != "false":
            user, password = (quote(proxy.findtext(part, ""), safe="") for part in ("username", "password"))
            login = f"{user}:{password}@" if user else ""
            settings.proxy = f"http://{login}{proxy.findtext('host')}:{proxy.findtext('port', '8080')}"
            settings.no_proxy = proxy.findtext("nonProxyHosts", "").replace("|", ",").replace("*", "")


def parse_maven_files(settings: ToolSettings) -> Iterator[Element]:
    """Yield each settings file, the user's first, without namespaces and with `${env.NAME}` replaced."""
    paths = [settings.home / ".m2/settings.xml"]
    if program := shutil.which("mvn", path=settings.environment.get("PATH", "")):
        paths.append(Path(program).resolve().parent.parent / "conf/settings.xml")
    for root in map(fromstring, read_existing(*paths)):
        for element in root.iter():
            element.tag = element.tag.rpartition("}")[2]
            text = (element.text or "").strip().replace("${user.home}", str(settings.home))
            element.text = re.sub(
                r"\$\{env\.(\w+)\}", lambda name: settings.environment.get(name[1], ""), text
            )
        yield root


def server_login(server: Element) -> str:
    for header in server.iterfind("configuration/httpHeaders/property"):
        if header.findtext("name") == "Authorization":
            return header.findtext("value", "")
    user = server.findtext("username")
    if user:
        return basic_login(user, server.findtext("password", ""))
    return ""


JVM = Ecosystem(
    programs=("java", "mvn", "gradle", "kotlinc"),
    missing_tools=(
        ("Java", r"release version (?P<needed>\d+) not supported"),
        ("Java", r"invalid (?:target|source) release: (?P<needed>[\d.]+)"),
        (
            "Java",
            r"(?:Cannot find a Java installation|No matching toolchains).*languageVersion=(?P<needed>\d+)",
        ),
        ("Java", r"JAVA_HOME is not set and no 'java'|JAVA_HOME environment variable is not defined"),
    ),
    detectors=(_detect_maven, _detect_gradle),
    manifests=("pom.xml", "build.gradle", "build.gradle.kts"),
    further_manifests=_GRADLE_SETTINGS,
    prepare_steps={
        # These build in order to download. Without their last steps, they would leave outdated classes.
        rf"(mvn|\./mvnw) -B -q test {re.escape(_NO_TEST)} && \1 -B -q clean": _MAVEN_INPUTS,
        # An older `convoy init` has written this one.
        r"(mvn|\./mvnw) -B test -Dmaven\.test\.failure\.ignore && \1 -B clean": _MAVEN_INPUTS,
        re.escape(_NO_GRADLE_TEST): (),
        rf"{_GRADLE}(?: -I \S+)? test --continue \|\| "
        rf"{_GRADLE} testClasses && {_GRADLE} clean && rm -rf \.gradle": (
            "*.gradle",
            "*.gradle.kts",
            "gradle.properties",
            "*.lockfile",
            "*.versions.toml",
            "gradle-wrapper.properties",
            "buildSrc/",
            "build-logic/",
        ),
    },
    build_output={
        "pom.xml": ("target/",),
        **dict.fromkeys(("build.gradle", "build.gradle.kts", *_GRADLE_SETTINGS), _GRADLE_OUTPUT),
    },
    downloads=(
        *(".m2/repository", ".m2/wrapper", ".gradle/caches/modules-*", ".gradle/wrapper"),
        *(".ivy2/cache", ".cache/coursier"),
    ),
    built_markers={".m2/repository": "maven-metadata-local.xml"},
    registries=(
        PackageRegistry(
            r"pom\.xml|deps\.edn|.*\.(?:java|kts?|gradle|groovy|scala|sbt|clj)",
            ("repo.maven.apache.org", "repo1.maven.org", "plugins.gradle.org", "services.gradle.org"),
        ),
    ),
    container_variables=("MVNW_REPOURL",),
    settings_readers={".m2/settings.xml": _read_maven},
    user_settings=(".m2/settings.xml",),
    prefix_variables=("JAVA_HOME", "MAVEN_HOME", "M2_HOME", "GRADLE_HOME"),
    # Maven's settings.xml is left out: it may hold passwords.
    system_files=(
        *("/etc/java", "/etc/java*jdk*", "/etc/m2.conf"),
        *("/etc/maven/m2.conf", "/etc/maven/logging", "/etc/maven/toolchains.xml"),
    ),
    installations={
        "bin/java": ("conf", "jmods", "jre", "release"),
        "bin/m2.conf": ("boot", "conf/logging", "conf/toolchains.xml"),
    },
    secrets=("conf/settings.xml",),
    test_selections={
        r"(?:\S*/)?mvnw? (?:.* )?test(?: .*)?": "-Dsurefire.failIfNoSpecifiedTests=false -Dtest=TEST_CLASS"
    },
    failure_headings=(r"\[ERROR\] (\S+) +(?:-- )?Time elapsed: .*<<< (?:FAILURE|ERROR)!",),
    failure_ends=(r"\[INFO\](?:$| Running | Results:)",),
    library_frames=(r"\s+at (?:java\.base/|org\.(?:junit|gradle|apache\.maven)\.)",),
    failed_tests=(
        r"\[ERROR\] (\S+) +(?:-- )?Time elapsed: .*<<< (?:FAILURE|ERROR)!",  # Surefire
        r"(\S+ > .+) FAILED$",  # Gradle
    ),
    last_lines=(r"\[(?:INFO|ERROR)\]",),
    settings_files=(
        SettingsFile(
            Purpose.TESTS,
            "mvnw?",
            r"pom\.xml",
            pattern=r"(?s)<artifactId>maven-(?:surefire|failsafe)-plugin<.*?</plugin>"
            r"|<(?:skipTests|maven\.test\.[\w.]+)>[^<]*",
        ),
        SettingsFile(
            Purpose.TESTS,
            "gradlew?",
            r"build\.gradle(?:\.kts)?",
            pattern=r"\b(?:ignoreFailures|excludeTestsMatching|excludeTags|test\.enabled|test\.onlyIf)\b.*",
        ),
    ),
    suppressions=(r"(@Suppress(?:Warnings)?)\(([^)]*)",),
)
