"""The temporary and permanent error responses that S3 documents for object, listing and bulk delete requests."""

from tests.fakes.s3 import Response, refusal


def _responses(codes: dict[int, str]) -> dict[str, Response]:
    return {code: refusal(status, code) for status, names in codes.items() for code in names.split()}


TEMPORARY = _responses(
    {
        400: "RequestTimeout IncompleteBody XAmzContentSHA256Mismatch ThrottlingException KMS.ThrottlingException "
        "KMS.KMSInternalException KMS.DependencyTimeoutException KMS.KeyUnavailableException",
        409: "ConditionalRequestConflict OperationAborted",
        500: "InternalError",
        503: "SlowDown ServiceUnavailable",
    }
)
PERMANENT = _responses(
    {
        301: "PermanentRedirect",
        307: "TemporaryRedirect",  # without a location
        400: "AuthorizationHeaderMalformed EntityTooLarge ExpiredToken IllegalLocationConstraintException InvalidArgument "
        "InvalidBucketName InvalidDigest InvalidRequest InvalidToken InvalidURI KeyTooLongError MalformedXML "
        "MaxMessageLengthExceeded MissingSecurityHeader TokenRefreshRequired KMS.DisabledException KMS.NotFoundException "
        "KMS.InvalidKeyUsageException KMS.KMSInvalidStateException",
        403: "AccessDenied AccountProblem AllAccessDisabled InvalidAccessKeyId InvalidObjectState InvalidPayer InvalidSecurity "
        "NotSignedUp RequestTimeTooSkewed SignatureDoesNotMatch",
        404: "NoSuchBucket NoSuchAccessPoint",
        405: "MethodNotAllowed",
        409: "InvalidBucketState",
        411: "MissingContentLength",
        501: "NotImplemented",
    }
)
