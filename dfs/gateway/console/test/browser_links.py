"""Signed links to objects, opened in a tab of the Chromium in which an admin is signed in to the console."""

import io
import wave
from base64 import b64decode

from dfs.gateway.console.test.chromium import BrowserCase
from dfs.test.functional.cluster import WAIT_TIMEOUT

PICTURE = b64decode("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7")  # a GIF of one pixel
VIDEO = b64decode(  # a few frames of one colour, in WebM
    "GkXfo59ChoEBQveBAULygQRC84EIQoKEd2VibUKHgQRChYECGFOAZwEAAAAAAAJDEU2bdLlNu4tTq4QVSalmU6yBbk27i1OrhBZUrmtTrIGTTbuL"
    "U6uEH0O2dVOsgcFNu4xTq4QcU7trU6yCAjHsrgAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAVSalmoCrXsYMP"
    "QkBEiYREvCjlTYCGQ2hyb21lV0GGQ2hyb21lFlSua6mup9eBAXPFh2s4yt1eOAGDgQFV7oEBhoVWX1ZQOOCKsIEQuoEQU8CBAR9DtnUBAAAAAAAB"
    "ZOeBAKDpob6BAAAAsAIAnQEqEAAQAAAHCIWFiJmEiAEkEBOtUB/AEGfv2P7/TRL//b33+3vv9vff/t77/7O79O79O7+98HWhpqak7oEBpZ8QAgCd"
    "ASoQABAAAAcIhYWImYSIASQQAGBrAP7/uoMAoNChr4EB9ADxAQAAEAkgAMA5wEGp/5ZqCHj+/Vez/+wAhiL0n/sAT//b30gLpdL/7dsAdaGZppfu"
    "gQGlktEBAAAQCSAAwADCwX+gAEAAAPuBAKDRoa+BA+gAsQEAABAJIADAAYH/oGAHeP7/TRL//b30gLpdL/7e+/+zthf52wv87v73wHWhmaaX7oEB"
    "pZLRAQAAEAkgAMAAwsF/oABAAAD7ggH0oM+hrYEF4QCxAQAAEAkgAMABgf+gYAd4/v1Xs//sAIYi9J/7AE//299IC6XS/+3bAHWhmaaX7oEBpZLR"
    "AQAAEAkgAMAAwsF/oABAAAD7ggPoHFO7a427i7OBALeG94EB8YHB"
)
PDF = b"""%PDF-1.1
1 0 obj <</Type /Catalog /Pages 2 0 R>> endobj
2 0 obj <</Type /Pages /Kids [3 0 R] /Count 1>> endobj
3 0 obj <</Type /Page /Parent 2 0 R /MediaBox [0 0 99 99]>> endobj
trailer <</Root 1 0 R>>
"""
SCRIPT = b"<script>document.documentElement.setAttribute('data-ran', 'yes')</script>"
PAGE = b'<html xmlns="http://www.w3.org/1999/xhtml"><body>' + SCRIPT + b"</body></html>"
DRAWING = b'<svg xmlns="http://www.w3.org/2000/svg">' + SCRIPT + b"</svg>"

SHARE = """async (name) => (await (await import("./api.js")).post("share", { name, seconds: 600 })).link"""
HAS_PICTURE = "() => document.images[0]?.naturalWidth"
HAS_FRAME = "() => document.querySelector('video')?.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA"


def sound():
    content = io.BytesIO()
    with wave.open(content, "wb") as file:
        file.setparams((1, 2, 8000, 0, "NONE", ""))
        file.writeframes(bytes(16_000))
    return content.getvalue()


class LinkTests(BrowserCase):
    def link(self, content, stored_type, **overrides):
        """Store an object under a new key, and return a signed link to it."""
        self.count += 1
        name = {"Bucket": "media", "Key": str(self.count)}
        self.client.put_object(**name, Body=content, ContentType=stored_type)
        return self.client.generate_presigned_url("get_object", name | overrides)

    def shared(self, content, extension):
        """Store an object that claims to be a page, and return a link of the console to it."""
        self.client.put_object(Bucket="media", Key=f"a.{extension}", Body=content, ContentType="text/html")
        return self.page.evaluate(SHARE, f"media/a.{extension}")

    def test_links(self):
        """A picture, a sound, a video and a PDF are shown.  A page runs no script, however its type is spelled."""
        self.open_served("disk")
        self.client, self.count = self.s3(self.url), 0
        self.client.create_bucket(Bucket="media")
        tab = self.page.context.browser.new_context(storage_state=self.page.context.storage_state()).new_page()
        tab.set_default_timeout(1000 * WAIT_TIMEOUT)

        for link, is_shown in (
            (self.link(PICTURE, "image/gif"), HAS_PICTURE),
            (self.link(sound(), "audio/wav"), HAS_FRAME),
            (self.link(VIDEO, "Video/WebM;codecs=vp8,opus"), HAS_FRAME),
            (self.link(VIDEO, "text/html", ResponseContentType="video/webm"), HAS_FRAME),
            (self.shared(PICTURE, "gif"), HAS_PICTURE),
            (self.shared(sound(), "wav"), HAS_FRAME),
            (self.shared(VIDEO, "webm"), HAS_FRAME),
        ):
            tab.goto(link, wait_until="commit")
            tab.wait_for_function(is_shown, polling=100)

        for link in self.link(PDF, "application/pdf; x=y"), self.shared(PDF, "pdf"):
            with tab.expect_event("framenavigated", lambda frame: frame.url.startswith("chrome-extension:")):  # viewer
                tab.goto(link, wait_until="commit")

        for content, kind in (
            (PAGE, "text/html"),
            (PAGE, "TEXT/HTML; x=video/mp4"),
            (PAGE, "video/mp4, text/html"),
            (PAGE, "application/pdf; x=y, text/html"),
            (PAGE, "application/xhtml+xml"),
            (PAGE, "text/xml"),
            (DRAWING, "image/svg+xml"),
        ):
            for link in (self.link(content, kind), self.link(content, "video/mp4", ResponseContentType=kind)):
                tab.goto(link)
                found = tab.evaluate(
                    "[document.querySelectorAll('script').length, document.querySelector('[data-ran]')]"
                )
                self.assertEqual((found, tab.evaluate("origin")), ([1, None], "null"), kind)

        for link in self.link(PAGE, "video/mp4"), self.shared(PAGE, "mp4"):  # it is no page, though it looks like one
            tab.goto(link, wait_until="commit")
            tab.wait_for_function("() => document.querySelector('video')", polling=100)

        for content, extension in (PAGE, "pdf"), (DRAWING, "png"), (PAGE, "ogg"):
            tab.goto(self.shared(content, extension), wait_until="domcontentloaded")
            ran = tab.evaluate("[document.scripts.length, document.documentElement.getAttribute('data-ran')]")
            self.assertEqual(ran, [0, None], extension)
